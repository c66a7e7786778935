package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx"
)

const (
	// damagedKeys is the number of keys that get another value before a replace, and the number of keys that are added.
	damagedKeys = 20_000
	damagedText = "damaged"
	// outsideKey lies outside the range of the backup.
	outsideKey = "dump0"
)

// replaceTest restores a backup over a range that was changed since.
type replaceTest struct {
	*dumpTest
	pd, backup string
	client     *tikvx.Client
	// damaged holds the pairs of the range after [replaceTest.damage] has changed it, and before any replace.
	damaged map[string]string
}

// replace tests "tikvx load --replace" on the restored range, which it first damages. A replace with a pair above a
// store's size limit must change nothing. A replace that is killed twice must lose nothing, and a third run must
// complete it.
func (d *dumpTest) replace(ctx context.Context, pd, backup string) error {
	client, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the checks have read all of its writes
	r := replaceTest{dumpTest: d, pd: pd, backup: backup, client: client}
	changed, err := r.damage(ctx)
	if err != nil {
		return err
	}
	for limit, row := range map[string]dumpRow{
		"raft-entry-max-size": {dumpPrefix + "large", strings.Repeat("v", 9<<20)},
		"max-key-size":        {dumpPrefix + strings.Repeat("k", 8<<10), "v"},
	} {
		if err := r.replaceWithRejected(ctx, limit, row); err != nil {
			return err
		}
	}
	for _, witness := range []string{changed[len(changed)/10], changed[0] + "/extra"} {
		if err := r.killAt(ctx, witness); err != nil {
			return err
		}
	}
	took, err := timed(r.load(ctx, backup))
	if err != nil {
		return err
	}
	logf("  the repeated replace: %.1f s", took.wall.Seconds())
	if value, err := client.Get(ctx, []byte(outsideKey)); err != nil || string(value) != damagedText {
		return errors.Join(errors.New("the replace has changed a key outside its range"), err)
	}
	got, err := r.scan(ctx)
	if err != nil {
		return err
	}
	return d.compare("the replaced range", got)
}

func (r *replaceTest) load(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, r.command, append([]string{"load", "--pd", r.pd, "--replace", "--yes"}, args...)...)
}

func (r *replaceTest) scan(ctx context.Context) (map[string]string, error) {
	got := make(map[string]string, len(r.want))
	err := db{Client: r.client}.Scan(ctx, []byte(dumpPrefix), false, func(key, value []byte) error {
		got[string(key)] = string(value)
		return nil
	})
	return got, err
}

// damage changes, adds and deletes keys. It returns the changed keys in order.
func (r *replaceTest) damage(ctx context.Context) (changed []string, err error) {
	keys := slices.Sorted(maps.Keys(r.want))
	changed = keys[:damagedKeys]
	for batch := range slices.Chunk(changed, 200) {
		err := r.client.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			err := errors.Join(tx.Put([]byte(outsideKey), []byte(damagedText)), tx.Delete([]byte(keys[len(keys)-1])))
			for _, key := range batch {
				err = errors.Join(err, tx.Put([]byte(key), []byte(damagedText)), tx.Put([]byte(key+"/extra"), []byte("1")))
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	r.damaged, err = r.scan(ctx)
	return changed, err
}

// replaceWithRejected tries to replace the range with a small pair and with row, which exceeds the stores' setting
// limit. The command must fail, name the setting, and leave the range unchanged.
func (r *replaceTest) replaceWithRejected(ctx context.Context, limit string, row dumpRow) error {
	path := filepath.Join(r.dir, "rejected.jsonl")
	text := fmt.Sprintf(`{"tikvx_dump":1,"keys":"transactional","from":"","to":"","timestamp":"1"}
{"key":%q,"value":%q}
{"key":%q,"value":%q}
{"tikvx_dump_end":true}`, dumpPrefix+"a", strings.Repeat("v", 10<<10), row.Key, row.Value)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return err
	}
	out, err := r.load(ctx, path, "--edited", "--prefix", dumpPrefix).CombinedOutput()
	if _, failure, _ := strings.Cut(string(out), "too large"); err == nil || !strings.Contains(failure, limit) {
		return errors.Join(fmt.Errorf("a replace above the stores' %s printed: %s", limit, out), err)
	}
	if got, err := r.scan(ctx); err != nil || !maps.Equal(got, r.damaged) {
		return errors.Join(fmt.Errorf("a replace above the stores' %s has changed the range", limit), err)
	}
	logf("  a replace above the stores' %s fails, and the range is unchanged", limit)
	return nil
}

// killAt starts a replace, and kills it once it has restored or deleted the key witness. Each key of the backup must
// then have its damaged or its restored value, and no key may be deleted while pairs remain to be written.
func (r *replaceTest) killAt(ctx context.Context, witness string) error {
	cmd := r.load(ctx, r.backup, "--parallel", "1")
	if err := cmd.Start(); err != nil {
		return err
	}
	running, exited := context.WithCancel(ctx)
	go func() {
		_ = cmd.Wait() // the state of the range is the result
		exited()
	}()
	err := r.awaitChange(ctx, running, witness)
	_ = cmd.Process.Kill() // fails only if the process has exited
	<-running.Done()
	if err != nil {
		return err
	}
	got, err := r.scan(ctx)
	if err != nil {
		return err
	}
	unwritten, undeleted, extra := 0, 0, 0
	for key, want := range r.want {
		value, exists := got[key]
		if old, existed := r.damaged[key]; !exists || value != want {
			unwritten++
			if exists != existed || value != old {
				return fmt.Errorf("after a kill, %s has neither its old value nor the backup's", key)
			}
		}
	}
	for key := range r.damaged {
		if _, isWanted := r.want[key]; !isWanted {
			extra++
			undeleted += min(len(got[key]), 1)
		}
	}
	logf("  a killed replace has left %d pairs to write and %d keys to delete", unwritten, undeleted)
	switch _, isWrite := r.want[witness]; {
	case unwritten > 0 && undeleted < extra:
		return errors.New("the replace has deleted keys before it had written all pairs")
	case isWrite && unwritten == 0:
		return errors.New("the replace had written all pairs before it was killed")
	}
	return nil
}

// awaitChange polls a key until it no longer has its damaged value. It fails if the context running ends first, which
// means that the replace has exited.
func (r *replaceTest) awaitChange(ctx, running context.Context, key string) error {
	ticker := time.NewTicker(2 * time.Millisecond)
	defer ticker.Stop()
	for {
		hasEnded := running.Err() != nil
		value, err := r.client.Get(ctx, []byte(key))
		switch {
		case err != nil && !errors.Is(err, tikvx.ErrNotFound):
			return err
		case string(value) != r.damaged[key]:
			return nil
		case hasEnded:
			return fmt.Errorf("the replace has ended without changing %s", key)
		}
		<-ticker.C
	}
}
