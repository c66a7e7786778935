package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// cluster is a running tikvx serve.
type cluster struct {
	pd, control string
	stop        func()
}

// controlPattern matches the note in which tikvx serve names its control port.
var controlPattern = regexp.MustCompile(`control port at (http://[^\s;]+)`)

// startCluster starts tikvx serve in the mode that a part needs, and splits the part's keys among regions.
func startCluster(ctx context.Context, server string, p part) (*cluster, error) {
	ctx, cancel := context.WithCancel(ctx)
	mode := "--raw=" + strconv.FormatBool(p.raw)
	if p.keyspace {
		mode = "--api=v2"
	}
	serve := exec.CommandContext(ctx, server, "serve", "--listen", "127.0.0.1:0", "--control", "127.0.0.1:0", mode)
	stdout, errOut := serve.StdoutPipe()
	stderr, errErr := serve.StderrPipe()
	if err := errors.Join(errOut, errErr, serve.Start()); err != nil {
		cancel()
		return nil, err
	}
	c := &cluster{stop: func() {
		cancel()
		_ = serve.Wait() // it was killed
	}}
	pd, _ := bufio.NewReader(stdout).ReadString('\n')
	note, _ := bufio.NewReader(stderr).ReadString('\n')
	err := fmt.Errorf("tikvx serve did not start: %s", note)
	if found := controlPattern.FindStringSubmatch(note); found != nil {
		c.pd, c.control = strings.TrimSpace(pd), found[1]
		err = split(ctx, server, c.pd, p)
	}
	if err != nil {
		c.stop()
	}
	return c, err
}

// split divides a part's keys among four regions.
func split(ctx context.Context, server, pd string, p part) error {
	args := []string{server, "split", "--pd", pd, "--raw=" + strconv.FormatBool(p.raw), "c", "dm", "g"}
	if p.keyspace {
		args = append(args, "--keyspace", "DEFAULT")
	}
	_, err := command(ctx, ".", nil, args...)
	return err
}

// post calls the control API.
func (c *cluster) post(path, body string) error {
	response, err := http.Post(c.control+"/api/"+path, "application/json", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", path, text)
	}
	return err
}

// runServed runs a part of the program, on a new cluster if it needs one, and returns its lines.
func runServed(ctx context.Context, server string, program program, p part) ([]string, error) {
	if p.local {
		return runPart(ctx, program, "", p, "-control=")
	}
	c, err := startCluster(ctx, server, p)
	if err != nil {
		return nil, err
	}
	defer c.stop()
	return runPart(ctx, program, c.pd, p, "-control="+c.control)
}

// runPart runs a part of the program with a flag, and returns its lines.
func runPart(ctx context.Context, program program, pd string, p part, flag string) ([]string, error) {
	args := []string{flag, "-keyspace=" + strconv.FormatBool(p.keyspace)}
	if quick {
		args = append(args, "-seeds="+strconv.Itoa(quickSeeds))
	}
	out, err := command(ctx, ".", nil, slices.Concat(program, args, []string{p.name, pd})...)
	return strings.Split(strings.TrimSpace(out), "\n"), err
}

// faultTime is the minimum time for which the bank runs under faults. The faults last longer if the bank has not yet
// had both a commit and an unknown outcome, as on a slow machine.
const faultTime = 4 * time.Second

// runBank runs the program's bank under faults, and returns its audit. It fails unless the audit has commits, unknown
// outcomes and nothing wrong.
func runBank(ctx context.Context, server, program string) (string, error) {
	c, err := startCluster(ctx, server, part{})
	if err != nil {
		return "", err
	}
	defer c.stop()
	bank := exec.CommandContext(ctx, program, "bank", c.pd)
	bank.Stderr = os.Stderr
	stdin, errIn := bank.StdinPipe()
	stdout, errOut := bank.StdoutPipe()
	if err := errors.Join(errIn, errOut, bank.Start()); err != nil {
		return "", err
	}
	lines := bufio.NewScanner(stdout)
	lines.Scan() // the accounts exist
	err = errors.Join(c.post("script", `{"line": "lose-reply verb=Commit primary times=3"}`),
		c.post("faults", `{"on": ["all"]}`))
	enough := time.After(faultTime)
	lines.Scan() // the bank has had a commit and an unknown outcome, or ctx has ended it
	select {
	case <-enough:
	case <-ctx.Done():
	}
	err = errors.Join(err, c.post("faults", `{"off": ["all"]}`), stdin.Close())
	lines.Scan()
	audit := lines.Text()
	if err = errors.Join(err, bank.Wait()); err == nil && !rightAudit.MatchString(audit) {
		err = fmt.Errorf("the bank's audit is %q", audit)
	}
	return audit, err
}

var rightAudit = regexp.MustCompile(`^committed=[1-9]\d* failed=\d+ unknown=[1-9]\d* wrong=0$`)
