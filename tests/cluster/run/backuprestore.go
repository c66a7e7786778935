package main

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"

	"github.com/tikvx/tikvx"
)

// restoreIntoEmpty loads an export from the time of the faults into an empty cluster, through a pipe. It then lists the
// changes since an earlier moment with "tikvx backup changes", and undoes them there with "tikvx backup restore".
func (b *backupTest) restoreIntoEmpty(ctx context.Context, c *exportChecker) error {
	if len(c.checked) < 2 {
		return errors.New("fewer than two exports were equal to the source")
	}
	i := len(c.checked) * 9 / 10
	earlier, later := c.checked[max(i-3, 0)], c.checked[i]
	pd, stop, err := b.startEmpty(ctx, "backup-target")
	if err != nil {
		return err
	}
	defer stop()
	client, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the client only reads
	if err := c.restore(ctx, later.ts, "--pd", pd); err != nil {
		return err
	}
	if err := checkRestored(ctx, client, later, "the pipe"); err != nil {
		return err
	}
	if err := c.checkChanges(ctx, earlier, later); err != nil {
		return err
	}
	restore := exec.CommandContext(ctx, c.command, "backup", "restore", c.dir, "--at", fmt.Sprint(uint64(earlier.ts)),
		"--pd", pd)
	restore.Stdin = bytes.NewBufferString("yes\n")
	if _, err := timed(restore); err != nil {
		return err
	}
	return checkRestored(ctx, client, earlier, "backup restore")
}

// checkRestored compares a cluster with a snapshot of the source. how names the way in which it was restored.
func checkRestored(ctx context.Context, client *tikvx.Client, want sourceSnapshot, how string) error {
	got, err := readSnapshot(ctx, client, "", 0)
	if err != nil {
		return err
	}
	total := 0
	for i := range watchedAccounts {
		total += balanceOf(got.pairs[string(accountKey(i))])
	}
	logf("  backup: %s has left %d keys, and accounts with the sum %d", how, len(got.pairs), total)
	if text := want.difference(got.pairs); text != "" || total != watchedAccounts*watchedBalance {
		return fmt.Errorf("after %s the sum is %d, want %d; %s", how, total, watchedAccounts*watchedBalance, text)
	}
	return nil
}

// checkChanges requires that the output of "tikvx backup changes" leads from one snapshot to a later one.
func (b *backupProcess) checkChanges(ctx context.Context, from, to sourceSnapshot) error {
	cmd := exec.CommandContext(ctx, b.command, "backup", "changes", b.dir, "--json",
		"--since", fmt.Sprint(uint64(from.ts)), "--until", fmt.Sprint(uint64(to.ts)))
	var out bytes.Buffer
	cmd.Stdout = &out
	if _, err := timed(cmd); err != nil {
		return err
	}
	pairs, count := maps.Clone(from.pairs), 0
	for line := range bytes.Lines(out.Bytes()) {
		var row map[string]string
		err := json.Unmarshal(line, &row)
		key, keyErr := hex.AppendDecode([]byte(row["key"]), []byte(row["key_hex"]))
		value, valueErr := hex.AppendDecode([]byte(row["value"]), []byte(row["value_hex"]))
		if err := errors.Join(err, keyErr, valueErr); err != nil {
			return fmt.Errorf("%s: %w", cmd, err)
		}
		count++
		pairs[string(key)] = string(value)
		if row["op"] == "delete" {
			delete(pairs, string(key))
		}
	}
	logf("  backup: backup changes has listed %d changes", count)
	if text := to.difference(pairs); text != "" {
		return fmt.Errorf("%s: after the listed changes, %s", cmd, text)
	}
	return nil
}
