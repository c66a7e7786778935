package run

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// Parameters of the hot read scenario, in which so many tasks read a few keys that their gets are merged. Others write,
// delete and lock those keys, and the region splits.
const (
	hotKeys    = 12
	hotReaders = 48
	hotWriters = 2
	// hotPeriod is how long the tasks make calls.
	hotPeriod = time.Second
)

func hotKey(i int) []byte { return fmt.Appendf(nil, "hot/%02d", i) }

// hotReadScenario is one run of the scenario.
type hotReadScenario struct {
	*trial
	// end is when the tasks stop. It is 0 during the set-up.
	end            ports.Instant
	reader, writer *app.Client
	// shared is the timestamp of the readers that take none of their own.
	shared ports.Timestamp
	// acknowledged has the commit_ts of each key's last commit that has returned.
	acknowledged [hotKeys]ports.Timestamp
	reads        []hotRead
	lastBatch    answeredBatch
}

// hotRead is a finished get. It must have read its key at a timestamp in [from, to]. value is nil for an absent key.
type hotRead struct {
	key      int
	from, to ports.Timestamp
	value    []byte
}

func runHotReads(t *trial) {
	s, config := &hotReadScenario{trial: t}, t.steadily(sim.AllFaults)
	config.Reads = sim.Capacity{PerSecond: 2000}
	w := t.start(setup{Config: config})
	s.writer, _ = t.open("writer")
	t.knobs.MergeAfter = t.pick(t.knobs.MergeAfter, 2, 1)
	s.reader, _ = t.open("reader")
	s.watchBatches(t.has("no commit_ts in replies", 4))
	lockTime := t.pick(0, 10*time.Millisecond, 40*time.Millisecond)
	w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
		if s.end != 0 { // the set-up is over
			x.Delay(lockTime)
		}
	})
	t.runPhases(s.setUp, s.audit)
}

// setUp writes the keys, and starts the other tasks.
func (s *hotReadScenario) setUp(task *sim.Task) {
	w := s.world
	for key := range hotKeys {
		s.write(key, []byte("first"))
	}
	s.end = w.Now().Add(hotPeriod)
	for i := range hotWriters {
		s.spawn(fmt.Sprint("writer", i), s.keepWriting)
	}
	for i := range hotReaders {
		s.spawn(fmt.Sprint("reader", i), func(task *sim.Task) {
			for w.Now() < s.end {
				s.read(i)
				task.Sleep(100 * time.Microsecond)
			}
		})
	}
	task.Sleep(hotPeriod / 2)
	w.Split(hotKey(1 + w.Choose(sim.SiteWorkload, hotKeys-1)))
}

// keepWriting changes keys, and restores at once those that it deletes.
func (s *hotReadScenario) keepWriting(task *sim.Task) {
	w := s.world
	pause := draw(w, 5*time.Millisecond, 50*time.Millisecond)
	for n := 0; w.Now() < s.end; n++ {
		key := w.Choose(sim.SiteWorkload, hotKeys)
		if draw(w, false, false, true) {
			s.write(key, nil)
		}
		s.write(key, fmt.Append(nil, task.Name(), "/", n))
		task.Sleep(pause)
	}
}

// write sets a key, or deletes it if value is nil. Faults may make that fail.
func (s *hotReadScenario) write(key int, value []byte) {
	ctx, cancel := embed.Context(s.world, time.Second)
	defer cancel()
	tx, err := s.writer.Begin(ctx, draw(s.world, nil, app.Pessimistic()))
	if err != nil {
		return
	}
	if value == nil {
		err = tx.Delete(hotKey(key))
	} else {
		err = tx.Put(hotKey(key), value)
	}
	s.explains(err)
	if commit, err := tx.Commit(ctx); err == nil {
		s.acknowledged[key] = max(s.acknowledged[key], commit.TS)
	} else {
		s.explains(err)
	}
}

// read makes one get of the i-th reader: at a new timestamp, at that of another reader, or of the newest version.
func (s *hotReadScenario) read(i int) {
	w := s.world
	ctx, cancel := embed.Context(w, draw(w, time.Second, time.Second, 2*time.Second, 20*time.Millisecond))
	defer cancel()
	r := hotRead{key: w.Choose(sim.SiteWorkload, hotKeys)}
	var err error
	if i%4 == 0 {
		r.from = s.acknowledged[r.key]
		r.value, err = s.reader.Get(ctx, hotKey(r.key))
		r.to = w.Allocated() + 1 // an async commit may be one ahead of PD
	} else {
		if r.from, err = s.readTimestamp(ctx, i%4 == 1); err != nil {
			return
		}
		r.to = r.from
		r.value, err = s.reader.SnapshotAt(r.from).Get(ctx, hotKey(r.key))
	}
	if err == nil || errors.Is(err, app.ErrNotFound) {
		s.reads = append(s.reads, r)
	} else {
		s.explains(err)
	}
}

func (s *hotReadScenario) readTimestamp(ctx context.Context, shared bool) (ports.Timestamp, error) {
	if shared && s.shared != 0 {
		return s.shared, nil
	}
	ts, err := s.reader.Timestamp(ctx)
	if err == nil && s.world.Choose(sim.SiteWorkload, 32) == 0 {
		s.shared = ts
	}
	return ts, err
}

// audit removes the locks, and compares each get with the stored versions.
func (s *hotReadScenario) audit(*sim.Task) {
	if !s.must("the audit", usualTime, func(ctx context.Context) error {
		return s.writer.Update(ctx, func(_ context.Context, tx *app.Txn) (err error) {
			for key := range hotKeys {
				err = errors.Join(err, tx.Put(hotKey(key), []byte("last")))
			}
			return err
		})
	}) {
		return
	}
	var versions [hotKeys][]sim.Version
	for key := range versions {
		versions[key] = s.world.Versions(hotKey(key))
	}
	if i := slices.IndexFunc(s.reads, func(r hotRead) bool { return !r.matches(versions[r.key]) }); i >= 0 {
		r := s.reads[i]
		s.failf(verdict.Snapshots, "a get of %s between %d and %d returned %q", hotKey(r.key), r.from, r.to, r.value)
	}
}

// matches reports whether the get has returned a version that was current in its interval. The newest comes first.
func (r *hotRead) matches(versions []sim.Version) bool {
	for _, v := range versions {
		if v.CommitTS <= r.to && bytes.Equal(v.Value, r.value) {
			return true
		}
		if v.CommitTS <= r.from {
			return false
		}
	}
	return r.value == nil
}
