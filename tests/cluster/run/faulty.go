package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// faultyCluster is a cluster of three stores, whose regions can be merged and whose stores can fail.
type faultyCluster interface {
	endpoint() string
	// merge merges a region into its neighbour, and waits until that is done.
	merge(ctx context.Context, source, target uint64) error
	// fail kills a store or, if hang is set, suspends it with its connections open. repair restarts or resumes the store,
	// and waits until it serves again.
	fail(ctx context.Context, store uint64, hang bool) (repair func() error, _ error)
	// close stops the servers. It returns the problems that they have reported. The run searches TiKV's logs separately.
	close() []string
}

// startFaulty starts three TiKV stores, or else tikvx serve. keyspaces selects API v2.
func (t *test) startFaulty(ctx context.Context, name string, keyspaces bool) (faultyCluster, error) {
	config, api := rig.Config{Stores: 3, Tick: rig.FastTick}, "v1"
	if keyspaces {
		config.TiKV, api = rig.Settings{"storage.api-version": 2, "storage.enable-ttl": true}, "v2"
	}
	if !t.servers.Real() {
		return startControlled(ctx, t.command, api)
	}
	cluster, err := t.start(ctx, name, config)
	return realCluster{cluster}, err
}

// realCluster is a [faultyCluster] of TiKV processes.
type realCluster struct{ *rig.Cluster }

func (c realCluster) endpoint() string { return c.Endpoint }

func (c realCluster) merge(ctx context.Context, source, target uint64) error {
	return c.Merge(ctx, source, target)
}

func (c realCluster) fail(ctx context.Context, store uint64, hang bool) (func() error, error) {
	for _, p := range c.Stores {
		switch id, err := c.StoreID(ctx, p); {
		case err != nil:
			return nil, err
		case id == store && hang:
			return func() error { return errors.Join(p.Continue(), c.AwaitReplicas(ctx)) }, p.Stop()
		case id == store:
			p.Kill()
			return func() error { return errors.Join(p.Restart(), c.AwaitReplicas(ctx)) }, nil
		}
	}
	return nil, fmt.Errorf("there is no store %d", store)
}

func (c realCluster) close() []string {
	c.Close()
	return nil
}

// controlledCluster is a [faultyCluster] of tikvx serve with its control port.
type controlledCluster struct {
	server      *rig.Program
	pd, control string
	// complaints receives, once the server has exited, the lines that it printed after its addresses. They report requests
	// that would crash a real store.
	complaints chan []string
}

var servedAddresses = regexp.MustCompile(`PD at (\S+) and the control port at (http://[^/;\s]+)`)

func startControlled(ctx context.Context, command, api string) (faultyCluster, error) {
	server, err := rig.StartProgram(ctx, command, "serve", "--listen", "127.0.0.1:0", "--control", "0", "--api", api)
	if err != nil {
		return nil, err
	}
	var found []string
	for found == nil {
		line, err := server.Line()
		if err != nil {
			server.Kill()
			return nil, err
		}
		found = servedAddresses.FindStringSubmatch(line)
	}
	c := &controlledCluster{server: server, pd: found[1], control: found[2], complaints: make(chan []string, 1)}
	go func() {
		var lines []string
		for line, err := server.Line(); err == nil; line, err = server.Line() {
			lines = append(lines, line)
		}
		c.complaints <- lines
	}()
	return c, nil
}

func (c *controlledCluster) endpoint() string { return c.pd }

// post calls the control port. It repeats a call that the cluster cannot execute yet.
func (c *controlledCluster) post(ctx context.Context, call, body string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.control+"/api/"+call, strings.NewReader(body))
		if err != nil {
			return err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		text, err := io.ReadAll(response.Body)
		if err = errors.Join(err, response.Body.Close()); err != nil || response.StatusCode == http.StatusOK {
			return err
		}
		if response.StatusCode != http.StatusConflict || sleep(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("%s: %s: %s", call, response.Status, text)
		}
	}
}

func (c *controlledCluster) merge(ctx context.Context, source, target uint64) error {
	return c.post(ctx, "merge", fmt.Sprintf(`{"region": %d, "into": %d}`, source, target))
}

func (c *controlledCluster) fail(ctx context.Context, store uint64, hang bool) (func() error, error) {
	fault := "crash"
	if hang {
		fault = "hang"
	}
	repair := func() error { return c.post(ctx, "heal", "{}") }
	return repair, c.post(ctx, fmt.Sprintf("stores/%d/%s", store, fault), "{}")
}

func (c *controlledCluster) close() []string {
	c.server.Kill()
	return <-c.complaints
}
