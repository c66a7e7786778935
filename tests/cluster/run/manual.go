package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/tests/cluster/rig"
)

// serviceTime is the default time for which neighbours work between the start of a service and the next command. It
// exceeds the TTL of a killed neighbour's locks, and the default interval of a backup's segments.
const serviceTime = time.Minute

// manualTest is one run of the manual's commands. TestCommandsOfPages in cmd/tikvx runs them, and opens a connection
// for each cluster that it needs. On it, each request is a line, and gets a line as its reply:
//
//	NEEDS RAW   starts the cluster and its neighbours; the reply is PD's address or URL
//	wait        is answered when the neighbours have worked for serviceTime
//	stop, start kill the neighbours, and start them again
//
// NEEDS is "any", "keyspaces" or "no-keyspaces", and RAW is true or false. The cluster ends with the connection.
type manualTest struct {
	*test
	// api is the API version of the clusters for blocks that work with either.
	api      int
	clusters atomic.Int64
	counts   neighbourCounts
}

// runManual runs the commands of the manual on real clusters, beside transactions that conflict, fail and are killed.
// It does so once for each API version, or only for that in the environment variable API. PAGES selects pages.
func runManual(ctx context.Context, t *test, sum *result) error {
	root, err := rig.Root()
	if err != nil {
		return err
	}
	pages := filepath.Join(root, "out", "cluster-pages.test")
	build := exec.CommandContext(ctx, "go", "-C", root, "test", "-vet=off", "-c", "-o", pages, "./cmd/tikvx")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	for api := 1; api <= 2; api++ {
		if only := os.Getenv("API"); only != "" && only != fmt.Sprint(api) {
			continue
		}
		m := &manualTest{test: t, api: api}
		if err := m.run(ctx, pages, filepath.Join(root, "cmd", "tikvx"), sum); err != nil {
			return err
		}
	}
	return nil
}

// run runs the test program of the pages in its package's folder, and provides its clusters.
func (m *manualTest) run(ctx context.Context, program, folder string, sum *result) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	served := make(chan error, 1)
	go func() { served <- m.serveClusters(ctx, listener) }()
	cmd := exec.CommandContext(ctx, program, "-test.run=^TestCommandsOfPages$", "-test.parallel=2", "-test.v",
		"-pages", cmp.Or(os.Getenv("PAGES"), "."), "-clusters", listener.Addr().String())
	cmd.Dir = folder
	out, failure := cmd.CombinedOutput()
	log := filepath.Join(m.dir, fmt.Sprintf("manual-api%d.log", m.api))
	if err := errors.Join(listener.Close(), <-served, os.WriteFile(log, out, 0o600)); err != nil {
		return err
	}
	wrong := m.counts.missing()
	if failure != nil {
		wrong = append(wrong, fmt.Sprintf("a command has failed; %s ends with:\n%s", log, out[max(len(out)-4000, 0):]))
	}
	var logs result
	if err := m.searchLogs(&logs); err != nil {
		return err
	}
	status := "ok"
	if len(wrong)+len(logs.violations) > 0 {
		status = "failed"
	}
	for _, text := range wrong {
		sum.violations = append(sum.violations, "manual: "+text)
	}
	fmt.Printf("manual: %s api=%d clusters=%d %v panics=%d\n", status, m.api, m.clusters.Load(), &m.counts,
		len(logs.violations))
	return nil
}

// serveClusters serves connections until the listener is closed, and waits for their clusters to end.
func (m *manualTest) serveClusters(ctx context.Context, listener net.Listener) (err error) {
	var (
		running sync.WaitGroup
		mu      sync.Mutex
	)
	for conn, closed := listener.Accept(); closed == nil; conn, closed = listener.Accept() {
		running.Go(func() {
			failure := errors.Join(m.serveCluster(ctx, conn), conn.Close())
			mu.Lock()
			defer mu.Unlock()
			err = errors.Join(err, failure)
		})
	}
	running.Wait()
	return err
}

// serveCluster runs one store and its neighbours for the lifetime of a connection.
func (m *manualTest) serveCluster(ctx context.Context, conn net.Conn) (err error) {
	requests := bufio.NewScanner(conn)
	if !requests.Scan() {
		return requests.Err()
	}
	needs, raw, _ := strings.Cut(requests.Text(), " ")
	n := neighbour{Raw: raw == "true"}
	settings, url := rig.Settings{"storage.enable-ttl": n.Raw}, "%s"
	if needs == "keyspaces" || needs == "any" && m.api == 2 {
		settings = rig.Settings{"storage.api-version": 2, "storage.enable-ttl": true}
		n.Keyspace, url = "DEFAULT", "tikv://%s?keyspace=DEFAULT"
	}
	cluster, err := m.start(ctx, fmt.Sprintf("manual-api%d-%d", m.api, m.clusters.Add(1)),
		rig.Config{Stores: 1, TiKV: settings})
	if err != nil {
		return err
	}
	defer cluster.Close()
	n.PD = cluster.Endpoint
	if err := n.runUntilKilled(ctx, &m.counts); err != nil { // the first command already meets abandoned locks
		return err
	}
	stop := n.keepRunning(ctx, &m.counts)
	defer func() { err = errors.Join(err, stop()) }()
	_, err = fmt.Fprintf(conn, url+"\n", cluster.Endpoint)
	for err == nil && requests.Scan() {
		switch requests.Text() {
		case "stop":
			err = stop()
		case "start":
			stop = n.keepRunning(ctx, &m.counts)
		default:
			err = sleep(ctx, cmp.Or(m.length, serviceTime))
		}
		if err == nil {
			_, err = fmt.Fprintln(conn, "done")
		}
	}
	return err
}
