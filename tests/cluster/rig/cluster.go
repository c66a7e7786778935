package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// Config describes a cluster.
type Config struct {
	// Stores is 1 or 3. Every region has a replica on each store. Without real TiKV, a single store is unistore and three
	// stores are the Raft stand-in.
	Stores int
	// Tick is Raft's base tick interval. Zero means [SlowTick].
	Tick time.Duration
	// Proxied puts a [Proxy] in front of PD.
	Proxied bool
	// UnistoreRegionSize is the size in bytes from which unistore splits a region. Zero means 64 MiB.
	UnistoreRegionSize int
	// PD and TiKV override or add to the servers' configuration. The stand-in stores ignore the TiKV settings.
	PD, TiKV Settings
}

// Raft base tick intervals. An election timeout is 10 to 20 ticks.
const (
	SlowTick = time.Second // TiKV's default
	FastTick = 300 * time.Millisecond
)

// Cluster is a PD with its stores.
type Cluster struct {
	PD     *Process
	Stores []*Process
	// Real is true if the stores are real TiKV.
	Real bool
	// Proxy forwards to PD. It is nil unless [Config.Proxied] is set.
	Proxy *Proxy
	// Endpoint is the PD address for clients. It is the proxy's address if there is a proxy.
	Endpoint string
	dir      string
	// secondPD is nil until [Cluster.ChangePDLeader] starts it.
	secondPD *Process
}

// Start starts a cluster on loopback. It waits until the stores serve requests and all regions have their replicas.
// Data and logs are written to dir. The servers are killed when this process exits.
func Start(ctx context.Context, s Servers, dir string, config Config) (*Cluster, error) {
	if config.Stores != 1 && config.Stores != 3 {
		return nil, fmt.Errorf("a cluster has 1 or 3 stores, not %d", config.Stores)
	}
	if config.Stores == 3 {
		if err := s.BuildRaft(ctx); err != nil {
			return nil, err
		}
	}
	tries, timeout := startTries, startTimeout
	if s.Real() {
		tries, timeout = realStartTries, realStartTimeout
	}
	return retryStart(ctx, dir, tries, timeout, func(ctx context.Context, dir string) (*Cluster, error) {
		c, err := startPD(ctx, s, dir, config)
		if err != nil {
			return nil, err
		}
		switch {
		case s.Real():
			err = c.addTiKVs(ctx, s.TiKV, config)
		case config.Stores == 1:
			err = c.addUnistore(ctx, s.Unistore, cmp.Or(config.UnistoreRegionSize, 64<<20))
		default:
			err = c.addRaftStores(ctx, s.Raft, cmp.Or(config.Tick, SlowTick))
		}
		if err != nil {
			c.Close()
			return nil, err
		}
		return c, nil
	})
}

// startTries is the maximum number of attempts to start a cluster. Another process may take a server's port first.
const (
	startTries   = 6
	startTimeout = 75 * time.Second

	realStartTries   = 2
	realStartTimeout = 3 * time.Minute
)

func retryStart(
	ctx context.Context, dir string, tries int, timeout time.Duration,
	try func(ctx context.Context, dir string) (*Cluster, error),
) (*Cluster, error) {
	var last error
	for i := range tries {
		home, err := makeDir(dir, fmt.Sprintf("start%d", i+1))
		if err != nil {
			return nil, err
		}
		bounded, cancel := context.WithTimeout(ctx, timeout)
		c, err := try(bounded, home)
		cancel()
		if err == nil {
			return c, nil
		}
		last = errors.Join(last, err)
		if ctx.Err() != nil {
			break
		}
	}
	return nil, last
}

// unistoreRegions is the number of regions that unistore creates in an empty cluster.
const unistoreRegions = 5

func (c *Cluster) addUnistore(ctx context.Context, program string, regionSize int) error {
	_, err := c.addStore("unistore", func(address, data string) *exec.Cmd {
		return exec.Command(program, "-pd", c.PD.Address, "-addr", address, "-data-dir", data,
			"-region-size", fmt.Sprint(regionSize))
	})
	if err != nil {
		return err
	}
	return c.awaitRegions(ctx, unistoreRegions, 1)
}

func (c *Cluster) addRaftStores(ctx context.Context, program string, tick time.Duration) error {
	for i := range 3 {
		_, err := c.addStore(fmt.Sprintf("store%d", i+1), func(address, data string) *exec.Cmd {
			cmd := exec.Command(program, "-pd", c.PD.Address, "-addr", address, "-data-dir", data, "-tick", tick.String())
			cmd.Env = append(os.Environ(), "GOLANG_PROTOBUF_REGISTRATION_CONFLICT=ignore")
			return cmd
		})
		if err != nil {
			return err
		}
	}
	// PD would request splits at keyspace boundaries, and these stores do not support such splits. The label rule that
	// causes the splits can be deleted only after the first store has bootstrapped the cluster.
	err := await(ctx, "the cluster is bootstrapped", func() (bool, error) {
		err := c.callAPI(ctx, http.MethodDelete, "config/region-label/rule/keyspaces%2F0", nil, nil)
		return err == nil, errors.Join(err, c.checkRunning())
	})
	if err != nil {
		return err
	}
	return c.AwaitReplicas(ctx)
}

// awaitStores waits until every store accepts connections. A store reports its regions to PD before it listens.
func (c *Cluster) awaitStores(ctx context.Context) error {
	for _, s := range c.Stores {
		err := await(ctx, s.Name+" listens at "+s.Address, func() (bool, error) {
			if err := c.checkRunning(); err != nil {
				return false, err
			}
			err := s.checkServing()
			return err == nil, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// AwaitReplicas waits until every store serves requests and every region has a leader and a replica on each store. It
// may be called after a restart. It fails immediately if a store has exited.
func (c *Cluster) AwaitReplicas(ctx context.Context) error {
	return c.awaitRegions(ctx, 1, len(c.Stores))
}

func (c *Cluster) awaitRegions(ctx context.Context, regions, replicas int) error {
	err := await(ctx, fmt.Sprintf("every region has a leader and %d replicas", replicas), func() (bool, error) {
		if err := c.checkRunning(); err != nil {
			return false, err
		}
		return c.hasRegions(regions, replicas)
	})
	if err != nil {
		return err
	}
	return c.awaitStores(ctx)
}

// checkRunning returns a permanent error if a store has exited without being killed.
func (c *Cluster) checkRunning() error {
	for _, s := range c.Stores {
		if s.running != nil && s.Exited() {
			return permanentError{fmt.Errorf("%s has exited; see %s", s.Name, s.logs)}
		}
	}
	return nil
}

// Close kills all servers and closes the proxy.
func (c *Cluster) Close() {
	for _, s := range c.Stores {
		s.Kill()
	}
	c.PD.Kill()
	if c.secondPD != nil {
		c.secondPD.Kill()
	}
	if c.Proxy != nil {
		c.Proxy.Close()
	}
}

// AwaitPD waits until PD has a leader that serves timestamps. It may be called after a restart.
func (c *Cluster) AwaitPD(ctx context.Context) error {
	return await(ctx, "PD gives out timestamps", func() (bool, error) {
		if c.PD.Exited() {
			return false, permanentError{fmt.Errorf("%s has exited; see %s", c.PD.Name, c.PD.logs)}
		}
		var members struct {
			Header struct {
				ClusterID uint64 `json:"cluster_id"`
			} `json:"header"`
			Leader struct {
				Name string `json:"name"`
			} `json:"leader"`
		}
		err := c.callAPI(ctx, http.MethodGet, "members", nil, &members)
		if err != nil || members.Leader.Name == "" {
			return false, err
		}
		err = c.requestTimestamp(ctx, members.Header.ClusterID)
		return err == nil, err
	})
}

// pdSettings returns settings that keep PD's traffic on loopback and keep its leader lease from expiring on a busy
// machine.
func pdSettings(s Servers, config Config) Settings {
	settings := Settings{"lease": 15, "dashboard.enable-telemetry": false, "pd-server.dashboard-address": "none"}
	if s.Real() {
		settings["replication.max-replicas"] = config.Stores
		settings["schedule.patrol-region-interval"] = "100ms"
	}
	return settings
}

func startPD(ctx context.Context, s Servers, dir string, config Config) (*Cluster, error) {
	file := filepath.Join(dir, "pd.toml")
	if err := writeSettings(file, pdSettings(s, config), config.PD); err != nil {
		return nil, err
	}
	client, err := freeAddress()
	if err != nil {
		return nil, err
	}
	peer, err := freeAddress()
	if err != nil {
		return nil, err
	}
	data, err := makeDir(dir, "pd")
	if err != nil {
		return nil, err
	}
	c := &Cluster{dir: dir, Real: s.Real(), PD: &Process{Name: "pd", Address: client, logs: filepath.Join(dir, "pd.out")}}
	c.Endpoint = client
	if config.Proxied {
		if c.Proxy, err = startProxy(client); err != nil {
			return nil, err
		}
		c.Endpoint = c.Proxy.Address
	}
	c.PD.command = func() *exec.Cmd {
		cmd := exec.Command(s.PD, "--name", "pd1", "--data-dir", data, "--client-urls", "http://"+client,
			"--advertise-client-urls", "http://"+c.Endpoint, "--peer-urls", "http://"+peer,
			"--log-file", filepath.Join(dir, "pd.log"), "--config", file)
		cmd.Env = serverEnvironment()
		return cmd
	}
	if err := c.PD.start(); err != nil {
		return nil, err
	}
	if err := c.AwaitPD(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) addStore(name string, command func(address, data string) *exec.Cmd) (*Process, error) {
	address, err := freeAddress()
	if err != nil {
		return nil, err
	}
	data, err := makeDir(c.dir, name)
	if err != nil {
		return nil, err
	}
	p := &Process{Name: name, Address: address, logs: filepath.Join(c.dir, name+".log")}
	p.command = func() *exec.Cmd { return command(address, data) }
	c.Stores = append(c.Stores, p)
	return p, p.start()
}
