package simtest

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/tuple"
)

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

// pictureIn returns the path of the picture that a report names.
func pictureIn(t *testing.T, out *fakeReporter) string {
	found := regexp.MustCompile(`\npicture: +(.*)\n`).FindStringSubmatch(out.String())
	require.NotNil(t, found, out.String())
	return found[1]
}

func fails(w *World, _ *app.Client) { w.Errorf("it fails") }

func TestFailureIsDrawnAfterShrinking(t *testing.T) {
	out, file := &fakeReporter{}, filepath.Join(t.TempDir(), "x.log")
	newTestSession(t, out, messages, settings{seeds: 50, shrink: 100}, file, failOnLoss).run()
	path := pictureIn(t, out)
	require.Equal(t, os.TempDir(), filepath.Dir(path))
	page := readFile(t, path)
	require.Contains(t, page, ", shrunk from ")
	require.Regexp(t, `"kind":"fault","task":"writer",[^}]*"keys":\["\d+"\],"fault":"request-lost"`, page)
	require.Equal(t, 1, strings.Count(page, `"kind":"failure"`))
}

func TestPictureThatCannotBeWrittenChangesNoResult(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.log")
	require.NoError(t, os.WriteFile(file, []byte("seed 0x1\n"), 0o600))
	s, out := settings{seeds: 1, html: filepath.Join(file, "below a file.html")}, &fakeReporter{}
	newTestSession(t, out, messages, s, "", writeInTask).run()
	require.Empty(t, out.String())
	require.Contains(t, out.logged.String(), "no picture")

	newTestSession(t, out, messages, s, file, fails).run()
	require.Regexp(t, `(?s)check: it fails.*no picture: .*-sim.replay=`, out.String())
}

func TestNamedPictureShowsTheLastRunUntilOneFails(t *testing.T) {
	dir := t.TempDir()
	s := settings{seeds: 2, html: filepath.Join(dir, "run.html")}
	run := func(test Test) *fakeReporter {
		out := &fakeReporter{}
		newTestSession(t, out, messages, s, filepath.Join(dir, "x.log"), test).run()
		return out
	}
	passes := func(w *World, _ *app.Client) { w.Logf("passes with seed %d", w.Seed()) }
	run(passes)
	require.Contains(t, readFile(t, s.html), "passes with seed 1")
	require.Equal(t, s.html, pictureIn(t, run(fails)))
	run(passes)
	require.NotEqual(t, s.html, pictureIn(t, run(func(w *World, _ *app.Client) { w.Errorf("another one") })))
	require.Contains(t, readFile(t, s.html), "it fails")
}

// losesACommit has two tasks of one name. The second one's commit is applied, and its reply is lost.
func losesACommit(w *World, db *app.Client) {
	w.Script("lose-reply verb=Commit primary nth=2 times=100")
	for i := range 2 {
		w.Go("teller", func(ctx context.Context) error {
			time.Sleep(time.Duration(i) * 10 * time.Millisecond)
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_ = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				v, _ := tx.Get(ctx, []byte("a"))
				w.NoErr(tx.Put([]byte("a"), append(v, 'x')))
				return tx.Delete([]byte("z"))
			})
			return nil
		})
	}
}

func TestTraceAndTranscriptNameTasksRequestsAndKeys(t *testing.T) {
	var trace strings.Builder
	cfg := sim.Config{Splits: [][]byte{[]byte("m")}, Trace: &trace}
	r := Replay(t, cfg, &Transcript{}, losesACommit)
	require.Regexp(t, `!! reply-lost: teller#2's Commit "a" to s1 \(request \d+\)\n`, r.Transcript.String())
	require.Contains(t, r.Transcript.String(), `teller T1: reads "a" absent; writes "a"="x" "z" deleted; committed`+"\n")
	require.Contains(t, r.Transcript.String(),
		`teller#2 T2: reads "a"="x"; writes "a"="xx" "z" deleted; committed, reported as unknown`)
	require.Regexp(t, `teller → \d+ s\d Commit .*\["z"\]`, trace.String(), "the secondary is committed in the background")
	require.Regexp(t, `← PD: safe point 0\.0\n`, trace.String())

	cfg.Trace = nil
	require.Equal(t, r.Hash, attempt(t, cfg, replayPlan(&Transcript{}), losesACommit).Hash, "recording changes nothing")
}

func TestCommentsOfATranscriptNeverBecomeDecisions(t *testing.T) {
	r := Try(t, sim.Config{}, 7, func(w *World, db *app.Client) {
		w.Go("a\nseed 0x1\rb", func(ctx context.Context) error { return write(ctx, db, "k\nreply-lost 0=1") })
		w.Errorf("one\rtwo")
	})
	require.Len(t, r.Transcript.Transactions, 1)
	read, err := ParseTranscript(r.Transcript.String())
	require.NoError(t, err)
	require.Equal(t, &Transcript{Seed: 7, made: r.Transcript.made}, read)
}

// The text is a transcript as the releases wrote it, with faults that name no request and without transactions.
func TestTranscriptOfAReleaseIsReadWholeAndReplayed(t *testing.T) {
	const decisions = "seed 0x3\nrequest-lost 2=1\n"
	tr, err := ParseTranscript("# check: a request was lost\n#\n# t=1.0007s      !! request-lost\n" + decisions)
	require.NoError(t, err)
	require.Equal(t, decisions, tr.String())
	r := Replay(t, messages, tr, failOnLoss)
	require.Equal(t, "check: a request was lost", r.Failures[0].String())
	require.True(t, strings.HasSuffix(r.Transcript.String(), "\n"+decisions), "only the comments are new")
}

func TestTranscriptAndPictureShowTuples(t *testing.T) {
	rooms := tuple.Of2[string, int](tuple.New("room"))
	key := rooms.Key("oslo", 900)
	r := attempt(t, sim.Config{}, plan{draw: true}, func(w *World, db *app.Client) {
		w.Script("lose-reply verb=Commit")
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *app.Txn) error {
			for _, err := range tx.Scan(ctx, app.Within(rooms.Range())) {
				w.NoErr(err)
			}
			return tx.Put(key, []byte("ada"))
		}))
		w.NoErr(w.Client("raw").Raw().Put(w.Context(), key, []byte("bob")))
	})
	for _, before := range []string{"Commit ", "writes ", "raw put "} {
		require.Contains(t, r.Transcript.String(), before+tuple.Format(key))
	}
	require.NotContains(t, r.Transcript.String(), `\x02`)
	var page strings.Builder
	require.NoError(t, r.log.Picture("").WriteHTML(&page))
	require.Contains(t, page.String(), `"(\"room\", \"oslo\", 900)"`)
}

func TestFaultsNameTheLineOfTheirCall(t *testing.T) {
	var at string
	test := func(w *World, _ *app.Client) {
		w.Process("ada", func(ctx context.Context, db *app.Client) error {
			for range 10 {
				at = here(1)
				_ = db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete([]byte("k")) })
			}
			return nil
		})
	}
	for _, class := range []sim.Fault{
		sim.FaultReplyLost, sim.FaultBusy, sim.FaultCutOff, sim.FaultConflict, sim.FaultStall, sim.FaultKill,
	} {
		r := &Result{}
		for seed := uint64(0); r.Counts[class] == 0; seed++ {
			require.Less(t, seed, uint64(100), class)
			r = attempt(t, sim.Config{Faults: sim.FaultsOf(class)}, plan{seed: seed, draw: true}, test)
		}
		require.Regexp(t, "!! "+class.String()+": .*\n# +in the call at "+at+"\n", r.Transcript.String())
		if class == sim.FaultCutOff {
			require.Regexp(t, "update fails: .*\n# +in the call at "+at+"\n", r.Transcript.String())
		}
		var page strings.Builder
		require.NoError(t, r.log.Picture("").WriteHTML(&page))
		require.Contains(t, page.String(), `"detail":"`+at+`"`)
	}
}
