package simtest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func TestTranscriptShowsFailedAndRawCalls(t *testing.T) {
	transcript := func(verb string, call func(context.Context, *app.Client)) string {
		return Try(t, sim.Config{}, 0, func(w *World, db *app.Client) {
			w.Script("lose-reply times=100 verb=" + verb)
			w.Go("ada", func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				call(ctx, db)
				return nil
			})
		}).Transcript.String()
	}
	require.Contains(t, transcript("Scan", func(ctx context.Context, db *app.Client) {
		_ = db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
			for range s.Scan(ctx) {
			}
			return nil
		})
	}), "## ada's scan fails: unavailable; nothing was written")
	raw := transcript("RawPut", func(ctx context.Context, db *app.Client) {
		_, _ = db.Raw().Get(ctx, []byte("k"))
		_ = db.Raw().Put(ctx, []byte("k"), []byte("v"))
	})
	require.Contains(t, raw, `ada: raw get "k" absent; ok`)
	require.Contains(t, raw, `ada: raw put "k"="v"; fails: unavailable; outcome unknown`)
}

func TestTranscriptShowsWhatAWriteHasChanged(t *testing.T) {
	type issue struct {
		Number      int
		Text, State string
	}
	ids := tuple.Of1[int](tuple.New("issue"))
	var indexes []table.Index[issue]
	for i := range 4 { // their keys precede those of the records
		states := tuple.Of2[string, int](tuple.New(fmt.Sprint("by state ", i)))
		keyOf := func(i issue) []byte { return states.Key(i.State, i.Number) }
		indexes = append(indexes, table.Unique(tuple.Space(states), keyOf))
	}
	issues := table.New(tuple.Space(ids), func(i issue) []byte { return ids.Key(i.Number) }, indexes...)
	transcript := Try(t, sim.Config{}, 0, func(w *World, db *app.Client) {
		for _, state := range []string{"open", "resolved"} {
			w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *app.Txn) error {
				return issues.Put(ctx, tx, issue{1, strings.Repeat("text ", 100), state})
			}))
		}
	}).Transcript.String()
	require.Contains(t, transcript, `("issue", 1)="…\"State\":\"open\"}"`)
	require.Contains(t, transcript, `writes ("issue", 1)="…\"State\":\"resolved\"}"`)
}

func TestLogSaysWhatTheApplicationMet(t *testing.T) {
	logged := func(faults sim.FaultSet) string {
		out := &fakeReporter{}
		newTestSession(t, out, sim.Config{Faults: faults}, settings{seeds: 6}, "none", func(w *World, db *app.Client) {
			writeInProcess(w, db)
		}).run()
		require.Empty(t, out.String())
		return out.logged.String()
	}
	require.Contains(t, logged(sim.FaultsOf(sim.FaultSlow)), noFailedCall)
	require.Regexp(t, `met: [1-9]\d* failed calls \([1-9]\d* with an unknown outcome\), `+
		`[1-9]\d* functions? that ran again, [1-9]\d* kills?$`, logged(sim.AppFaults))
}

func TestTimersOfOneInstantRepeatOrAreReported(t *testing.T) {
	for _, checked := range []bool{false, true} {
		out := &fakeReporter{}
		s := newTestSession(t, out, sim.Config{}, settings{seeds: 1}, t.TempDir()+"/log", func(w *World, db *app.Client) {
			turn := make(chan bool, 1)
			for i := range 6 {
				w.Go(fmt.Sprint(i), func(ctx context.Context) error {
					time.Sleep(10 * time.Millisecond)
					turn <- true
					defer func() { <-turn }()
					return write(ctx, db, fmt.Sprint(i))
				})
			}
			w.Wait()
			w.Errorf("wrong")
		})
		s.checked = checked
		s.run()
		require.Contains(t, out.String(), "check: wrong")
		if checked {
			require.NotContains(t, out.String(), "does not repeat")
		} else {
			require.Contains(t, out.String(), "does not repeat")
			require.Contains(t, out.String(), overlayCommand)
		}
	}
}

// The run's goroutines stay blocked, so it gets a process of its own.
func TestHeldMutexIsNamed(t *testing.T) {
	var mu sync.Mutex
	at := here(2)
	locked := func(ctx context.Context, db *app.Client) error {
		mu.Lock()
		defer mu.Unlock()
		return write(ctx, db, "k")
	}
	if os.Getenv("TIKVX_HELD_MUTEX") != "" {
		Run(t, sim.Config{}, func(w *World, db *app.Client) {
			for range 2 {
				w.Go("ada", func(ctx context.Context) error { return locked(ctx, db) })
			}
		})
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestHeldMutexIsNamed$", "-test.timeout=50s")
	cmd.Env = append(os.Environ(), "TIKVX_HELD_MUTEX=1")
	out, err := cmd.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), at+": stuck: a goroutine waits here for a mutex")
	require.Contains(t, string(out), overlayCommand)
	require.NotContains(t, string(out), "panic")
}

func TestSlowGoroutineIsNoDeadlock(t *testing.T) {
	var d watchdog
	name := ", synctest bubble 1"
	d.bubble.Store(&name)
	for state, deadlock := range map[string]bool{
		"chan receive (durable)" + name: true, "chan receive": true,
		"runnable" + name: false, "IO wait" + name: false, "runnable": false, "running" + name + "2": false,
	} {
		waiter, idle := d.mutexWaiter("goroutine 7 [sync.Mutex.Lock" + name + "]:\nf()\n\ngoroutine 8 [" + state + "]:\ng()")
		require.Equal(t, deadlock, waiter == "f()" && idle, state)
	}
}

func TestReportSaysWhatTheTranscriptKeeps(t *testing.T) {
	require.Contains(t, describeShrinking(0, 114), "needs none of the simulator's decisions")
	require.Contains(t, describeShrinking(2, 114), "keeps 2 of the simulator's 114 decisions")
}
