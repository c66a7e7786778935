package rig

import (
	"context"
	"net/http"
	"os/exec"
	"path/filepath"
)

// ChangePDLeader moves PD's leadership to the other of two PD servers, and waits until that one leads. The first call
// starts the second server. From then on, PD needs both for a quorum.
func (c *Cluster) ChangePDLeader(ctx context.Context) error {
	if c.secondPD == nil {
		if err := c.joinPD(); err != nil {
			return err
		}
	}
	next := ""
	return await(ctx, "PD has another leader", func() (bool, error) {
		var leader struct {
			Name string `json:"name"`
		}
		if err := c.callAPI(ctx, http.MethodGet, "leader", nil, &leader); err != nil || leader.Name == "" {
			return false, err
		}
		if next == "" {
			next = map[string]string{"pd1": "pd2", "pd2": "pd1"}[leader.Name]
		}
		if leader.Name == next {
			return true, nil
		}
		return false, c.callAPI(ctx, http.MethodPost, "leader/transfer/"+next, nil, nil)
	})
}

// joinPD starts a second PD server with the settings of the first.
func (c *Cluster) joinPD() error {
	client, err := freeAddress()
	if err != nil {
		return err
	}
	peer, err := freeAddress()
	if err != nil {
		return err
	}
	data, err := makeDir(c.dir, "pd2")
	if err != nil {
		return err
	}
	c.secondPD = &Process{Name: "pd2", Address: client, logs: filepath.Join(c.dir, "pd2.out")}
	c.secondPD.command = func() *exec.Cmd {
		cmd := exec.Command(c.PD.command().Path, "--name", "pd2", "--data-dir", data, "--client-urls", "http://"+client,
			"--peer-urls", "http://"+peer, "--join", "http://"+c.PD.Address,
			"--log-file", filepath.Join(c.dir, "pd2.log"), "--config", filepath.Join(c.dir, "pd.toml"))
		cmd.Env = serverEnvironment()
		return cmd
	}
	return c.secondPD.start()
}
