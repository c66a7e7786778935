package backup

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// In this property the source is healthy, and all else misbehaves: files vanish, the folder is swapped or copied and
// run twice, either clock steps, options are left out, and the backup stops for hours. What the progress or the status
// calls restorable must export exactly, nothing younger than the retention may be deleted, and each backup must
// recover.

const (
	day = 24 * time.Hour
	// The options of the property's backups.
	siteEvery, siteDumpEvery, siteMaxLag = 20 * time.Second, 40 * time.Second, 4 * time.Minute
)

// The backup selects among ready channels, so a seed need not repeat its run.
func TestBackupTellsTheTruthInMisbehavingSurroundings(t *testing.T) {
	for seed := range cmp.Or(*flagSeeds, cases(6)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			var s *surroundings
			result := simtest.Try(t, sim.Config{}, uint64(seed), func(w *simtest.World, _ *app.Client) {
				s = &surroundings{world: newWorld(w), began: time.Now(), random: rand.New(rand.NewPCG(w.Seed(), 1))}
				s.run()
			})
			for _, f := range result.Failures {
				t.Errorf("%s\nafter %q", f, s.deeds)
			}
		})
	}
}

// surroundings is a run of the property. Its world has the source and the application's client.
type surroundings struct {
	*world
	// random makes the run's choices. Only the test's own goroutine uses it.
	random *rand.Rand
	began  time.Time
	sites  []*site
	deeds  []string
	// stepped is the sum of the sizes of the local clock's steps.
	stepped atomic.Int64

	historyMu sync.Mutex
	commits   []commitRecord
	exports   []rangeSample
}

// commitRecord is a committed transaction, with the value of surroundings.elapsed before it began.
type commitRecord struct {
	sample
	elapsed time.Duration
}

// rangeSample is an export of a range.
type rangeSample struct {
	sample
	keys app.KeyRange
}

// site is a folder with its backup.
type site struct {
	*world
	all     *surroundings
	service *service

	stateMu sync.Mutex
	// given is the Keep of the current run. promised is the retention that this run must honour, and recorded the one
	// that a run without Keep must honour.
	given, promised, recorded time.Duration
	// armed is called before the operation on the disk at which countdown reaches 0.
	armed     func()
	countdown int
	// vanished has the files that were removed at the instant vanishedAt. The backup may have just listed them.
	vanished   fstest.MapFS
	vanishedAt time.Time
}

// elapsed is an upper bound of the time that the local clock has measured since the start.
func (s *surroundings) elapsed() time.Duration {
	return time.Since(s.began) + time.Duration(s.stepped.Load())
}

func (s *surroundings) run() {
	s.opts.Range = []app.KeyRange{{}, {}, watchedKeys}[s.Seed()%3]
	s.addSite(nil, DefaultKeep).restart([]time.Duration{30 * day, 30 * day, time.Minute}[s.random.IntN(3)])
	s.pass(2 * siteDumpEvery)
	for left := slices.Sorted(maps.Keys(s.misdeeds(nil))); len(left) > 0; {
		i := s.random.IntN(len(left))
		s.deeds = append(s.deeds, left[i])
		s.misdeeds(s.sites[s.random.IntN(len(s.sites))])[left[i]]()
		left = slices.Delete(left, i, i+1)
		s.pass(time.Duration(1+s.random.IntN(3)) * siteEvery / 2)
		for _, x := range s.sites {
			x.checkStatus()
		}
	}
	s.requireRecovery()
	for _, e := range s.exports {
		want := data{}
		for _, c := range s.commits {
			if c.at <= e.at {
				maps.Copy(want, c.pairs)
			}
		}
		maps.DeleteFunc(want, func(k, v string) bool { return v == deleted || !e.keys.Contains([]byte(k)) })
		require.Equal(s, want, e.pairs, "the export at %d", e.at)
	}
}

// pass lets time pass, and commits three transactions meanwhile.
func (s *surroundings) pass(d time.Duration) {
	for range 3 {
		pairs, elapsed := data{}, s.elapsed()
		for range 2 {
			key := trialKeys[s.random.IntN(len(trialKeys))]
			pairs[key] = []string{fmt.Sprint(elapsed), fmt.Sprint(elapsed), deleted}[s.random.IntN(3)]
		}
		at := s.write(pairs)
		s.historyMu.Lock()
		s.commits = append(s.commits, commitRecord{sample{at, pairs}, elapsed})
		s.historyMu.Unlock()
		time.Sleep(d/3 + 7) // so that this goroutine does not wake at the same instant as the backup
	}
}

func (s *surroundings) addSite(files fstest.MapFS, recorded time.Duration) *site {
	w := &world{
		World: s.World, db: s.db, own: s.Client(fmt.Sprint("site-", len(s.sites))), disk: newMemDisk(s.Seed(), files),
		segmentSize: maxSegment, watchBuffer: app.DefaultWatchBuffer, backlogAge: backlogAge,
	}
	w.clockOffset.Store(s.clockOffset.Load())
	x := &site{world: w, all: s, recorded: recorded}
	w.opts = Options{
		Range: s.opts.Range, DumpEvery: siteDumpEvery, MaxLag: siteMaxLag,
		Logger: slog.New(slog.NewTextHandler(w, nil)), OnProgress: x.checkProgress,
	}
	w.before = x.beforeOperation
	s.sites = append(s.sites, x)
	return x
}

func (s *surroundings) stepAllClocks(pd, local time.Duration) {
	s.stepped.Add(int64(local.Abs()))
	s.clockOffset.Add(int64(local))
	for _, x := range s.sites {
		x.clockOffset.Add(int64(local))
	}
	s.Do(func(c *sim.World) { c.StepClock(pd) })
}

// misdeeds returns what the surroundings do to a site. A run does each once, in a random order.
func (s *surroundings) misdeeds(x *site) map[string]func() {
	type step = [2]time.Duration // of PD's clock and of the local one
	stepOneOf := func(steps ...step) func() {
		return func() {
			by := steps[s.random.IntN(len(steps))]
			x.interrupt(func() { s.stepAllClocks(by[0], by[1]) })
		}
	}
	return map[string]func(){
		"a file vanishes": func() {
			prefix, age := []string{"base", "changes", "changes", "backup-"}[s.random.IntN(4)], s.random.IntN(3)
			x.interrupt(func() { x.vanish(prefix, age, 1) })
		},
		"bases vanish": func() {
			n := 1 + 100*s.random.IntN(2)
			x.interrupt(func() { x.vanish("base", 0, n) })
		},
		"PD's clock steps":      stepOneOf(step{40 * day}, step{40 * day}, step{-siteEvery}),
		"the local clock steps": stepOneOf(step{0, 40 * day}, step{0, -day}),
		"the folder is swapped": func() { x.swap() },
		"the folder is copied": func() {
			var files fstest.MapFS
			var recorded time.Duration
			x.interrupt(func() {
				x.stateMu.Lock()
				defer x.stateMu.Unlock()
				files, recorded = x.disk.copy(), x.recorded
			})
			s.addSite(files, recorded).restart(0)
		},
		"a restart": func() {
			x.interrupt(x.service.kill)
			x.restart([]time.Duration{0, 0, 30 * day, time.Minute}[s.random.IntN(4)])
		},
		"a stop": func() {
			s.NoErr(x.service.stop())
			s.pass(90 * time.Second)
			x.restart(0)
		},
		"a long stop": func() {
			s.NoErr(x.service.stop())
			for range 2 {
				by := []time.Duration{3 * time.Hour, 10 * day}[s.random.IntN(2)]
				s.stepAllClocks(by, by)
				s.pass(time.Second)
			}
			x.restart(0)
		},
	}
}

// requireRecovery requires that all backups become current, and stay so with barriers of their own.
func (s *surroundings) requireRecovery() {
	s.pass(siteDumpEvery)
	for range 2 {
		now := s.now()
		s.pass(2 * DefaultEvery)
		for _, x := range s.sites {
			require.GreaterOrEqual(s, x.progress().Position, now, "a backup is not current\n%s", x.logged())
		}
	}
	names := map[string]bool{}
	for _, x := range s.sites {
		s.NoErr(x.service.stop())
		x.checkStatus()
		p, status := x.progress(), x.status()
		require.Equal(s, status.Position, p.Position)
		require.Equal(s, status.Barrier, p.Barrier)
		require.Len(s, status.Gaps, int(p.FolderGaps))
		require.NotContains(s, x.logged(), "does not match")
		require.False(s, names[p.Barrier], "two backups share a barrier")
		require.True(s, len(s.sites) > 1 || p.Barrier == barrierPrefix+p.Job, "a single backup has changed its barrier")
		names[p.Barrier] = true
	}
}

// restart starts a run, after the previous one has ended. It leaves Keep out if keep is 0, and sometimes Every.
func (x *site) restart(keep time.Duration) {
	if x.service != nil {
		if err := x.service.wait(); !errors.Is(err, errKilled) && !errors.Is(err, ErrFolderLost) {
			x.NoErr(err)
		}
	}
	x.stateMu.Lock()
	x.given, x.promised = keep, cmp.Or(keep, x.recorded)
	x.recorded = min(x.recorded, x.promised)
	x.stateMu.Unlock()
	x.opts.Keep, x.opts.Every = keep, []time.Duration{siteEvery, siteEvery, 0}[x.all.random.IntN(3)]
	x.service = x.start()
}

// interrupt calls f between two of the backup's next operations on its disk, and returns afterwards.
func (x *site) interrupt(f func()) {
	done, countdown := make(chan struct{}), 1+x.all.random.IntN(12)
	x.stateMu.Lock()
	x.countdown = countdown
	x.armed = func() {
		f()
		close(done)
	}
	x.stateMu.Unlock()
	select {
	case <-done:
		time.Sleep(7 * time.Nanosecond)
	case <-time.After(10 * time.Minute):
		require.Fail(x, "the backup does not write", x.logged())
	}
}

func (x *site) beforeOperation(op, name string) error {
	x.disk.mu.Lock()
	isAlive := x.disk.writer != nil && !x.disk.writer.isDead // the operations of a killed run have no effect
	x.disk.mu.Unlock()
	if e, ok := parseName(name); ok && op == "remove" && isAlive {
		x.checkDeletion(e)
	}
	x.stateMu.Lock()
	x.countdown--
	isDue, f := x.countdown == 0, x.armed
	x.stateMu.Unlock()
	if isDue {
		f()
	}
	return nil
}

// vanish removes up to n files whose names have a prefix, and spares the newest ones.
func (x *site) vanish(prefix string, spared, n int) {
	x.stateMu.Lock()
	defer x.stateMu.Unlock()
	files := x.disk.copy()
	x.vanished, x.vanishedAt = fstest.MapFS{}, time.Now()
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(files))) {
		if _, ok := parseName(name); !ok || name[:len(prefix)] != prefix {
			continue
		}
		if spared--; spared < 0 && len(x.vanished) < n {
			x.vanished[name] = files[name]
			_ = (&process{memDisk: x.disk}).remove(name) // retention may just have removed it
		}
	}
}

// files returns the files that the backup may have seen at this instant.
func (x *site) files() fstest.MapFS {
	x.stateMu.Lock()
	defer x.stateMu.Unlock()
	files := x.disk.copy()
	if time.Now().Equal(x.vanishedAt) {
		maps.Copy(files, x.vanished)
	}
	return files
}

// swap puts an empty folder or another backup in the folder's place, or removes the lock. The backup must end, and
// change neither those files nor its barrier. The operator then puts the folder back.
func (x *site) swap() {
	x.interrupt(func() {})
	time.Sleep(time.Second)
	own, barrier := x.disk.copy(), x.barrierAt()
	foreign, _ := new(builder).build("foreign", []step{{hasBase: true}, {hasBase: true}})
	choice := x.all.random.IntN(3)
	other := []fstest.MapFS{{}, foreign, own}[choice]
	x.service.mu.Lock()
	x.service.isUnlocked = choice == 2
	x.service.mu.Unlock()
	x.disk.restore(other)
	select {
	case <-x.service.done:
	case <-time.After(5 * time.Minute):
		require.Fail(x, "the backup goes on without its folder", x.logged())
	}
	require.ErrorIs(x, x.service.err, ErrFolderLost)
	isPartial := func(name string, _ *fstest.MapFile) bool { return name[len(name)-len(partialSuffix):] == partialSuffix }
	want, got := maps.Clone(other), x.disk.copy()
	if choice == 2 {
		maps.DeleteFunc(want, isPartial)
		maps.DeleteFunc(got, isPartial)
	}
	require.Equal(x, want, got)
	if len(x.all.sites) == 1 {
		require.Equal(x, barrier, x.barrierAt())
	}
	x.disk.restore(own)
	x.restart(0)
}

func (x *site) barrierAt() ports.Timestamp {
	for _, b := range x.gcState().Barriers {
		if b.Name == x.progress().Barrier {
			return b.TS
		}
	}
	return 0
}

// export exports a moment, and keeps the result for the comparison with the source's history.
func (x *site) export(files fstest.MapFS, opts ExportOptions) (ports.Timestamp, error) {
	pairs, at, err := export(files, opts)
	if err == nil {
		x.all.historyMu.Lock()
		defer x.all.historyMu.Unlock()
		x.all.exports = append(x.all.exports, rangeSample{sample{at, pairs}, opts.Range})
	}
	return at, err
}

func (x *site) checkProgress(p Progress) {
	x.report(p)
	x.stateMu.Lock()
	if p.Segments > 0 && x.given != 0 {
		x.recorded = x.given
	}
	x.stateMu.Unlock()
	if p.Position == 0 {
		return
	}
	at, err := x.export(x.files(), ExportOptions{At: p.Position, Range: x.all.opts.Range})
	if err != nil || at != p.Position {
		x.Errorf("the reported position %d is exported as %d: %v", p.Position, at, err)
	}
}

// checkDeletion requires that the moments which need a file are older than the retention on both clocks.
func (x *site) checkDeletion(e entry) {
	f, err := openFolder(x.files())
	if err != nil {
		x.Errorf("%s is deleted from a folder that is not the backup's: %v", e.name(), err)
		return
	}
	var now ports.Timestamp
	x.Do(func(c *sim.World) { now = c.Allocated() })
	x.stateMu.Lock()
	keep := x.promised
	x.stateMu.Unlock()
	x.all.historyMu.Lock()
	defer x.all.historyMu.Unlock()
	rest := f.without(e)
	for _, c := range x.all.commits {
		age := min(now.Time().Sub(c.at.Time()), x.all.elapsed()-c.elapsed)
		if age < keep && f.chain(c.at) != nil && rest.chain(c.at) == nil {
			x.Errorf("%s is deleted, which a moment of the age %v needs; the retention is %v", e.name(), age, keep)
			return
		}
	}
}

// checkStatus exports some commits that the status lists.
func (x *site) checkStatus() {
	files := x.disk.copy()
	status, err := Inspect(x.Context(), files, InspectOptions{})
	x.NoErr(err)
	f, err := openReadable(files)
	x.NoErr(err)
	_, err = f.inspect(x.Context(), false)
	x.NoErr(err)
	for e := range f.inexact {
		if length := e.through.Time().Sub(e.after.Time()); length > time.Minute && f.links()[e.after].base != 0 {
			require.Greater(x, length, time.Hour, "a catch-up within MaxLag is not cut")
		}
	}
	for i := range 4 {
		asked := x.all.commits[max(len(x.all.commits)-1-3*(i%3)-x.all.random.IntN(3), 0)].at // of the last three passes
		keys := []app.KeyRange{x.opts.Range, watchedKeys}[i/3]
		at, err := x.export(files, ExportOptions{At: asked, Range: keys})
		switch {
		case !isClean(status, asked):
			require.ErrorIs(x, err, ErrGap)
		case sameRange(keys, watchedKeys):
			x.NoErr(err)
			require.Equal(x, asked, at)
		case err != nil:
			require.ErrorIs(x, err, ErrInexact)
			has := func(s InexactSpan) bool { return s.After < asked && asked < s.Before }
			require.True(x, slices.ContainsFunc(status.Inexact, has), "the status lacks the span: %v", err)
			at, err = x.export(files, ExportOptions{At: asked, Range: keys, AcceptEarlier: true})
			x.NoErr(err)
			require.Less(x, at, asked)
		default:
			require.Equal(x, asked, at)
		}
	}
}
