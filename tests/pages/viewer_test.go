package pages

import (
	"context"
	"flag"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/explore"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/tuple"
)

var readme = flag.Bool("readme", false, "draw the README's picture anew")

func openFile(t *testing.T, path string) *tab {
	return open(t, (&url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(path), "/")}).String())
}

func openPicture(t *testing.T, p *view.Picture) *tab {
	path := filepath.Join(t.TempDir(), "run.html")
	require.NoError(t, p.WriteFile(path))
	return openFile(t, path)
}

// recorder is a trace that only records.
type recorder struct{ view.Log }

func (*recorder) Write(p []byte) (int, error) { return len(p), nil }

// draw opens the picture of one run of a test.
func draw(t *testing.T, cfg sim.Config, seed uint64, test simtest.Test) *tab {
	log := &recorder{}
	cfg.Trace = log
	simtest.Try(t, cfg, seed, test)
	return openPicture(t, log.Picture(t.Name()))
}

// visit appends a letter to the value of each key.
func visit(ctx context.Context, db *app.Client, keys ...string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		for _, key := range keys {
			v, _ := tx.Get(ctx, []byte(key)) // nil for the first visit
			if err := tx.Put([]byte(key), append(v, 'x')); err != nil {
				return err
			}
		}
		return nil
	})
}

// lostReply is a run in which ada repeats a commit whose reply was lost, while bob writes another key.
func lostReply(w *simtest.World, db *app.Client) {
	w.Script("lose-reply verb=Commit client=client primary nth=2")
	w.Go("bob", func(ctx context.Context) error { return visit(ctx, db, "shop") })
	w.Go("ada", func(ctx context.Context) error {
		time.Sleep(10 * time.Millisecond)
		for visit(ctx, db, "home") != nil {
			w.Logf("ada tries again")
		}
		return nil
	})
	w.Wait()
	w.Errorf("home was visited twice")
}

func (p *tab) diagram() string { return strings.Join(p.texts("#diagram text"), "\n") }

func TestViewerDrawsLanesFaultsTransactionsAndTheFailure(t *testing.T) {
	p := draw(t, sim.Config{}, 0, lostReply)
	require.Equal(t, []string{"the test", "bob", "ada", "store 1", "store 2", "store 3"},
		p.texts(".lane:not(.client)"))
	require.Equal(t, []string{"reply-lost"}, p.texts("#diagram .fault"))
	require.Equal(t, []string{"T1 committed", "T2 committed, reported as unknown", "T3 committed"},
		p.texts("#diagram .txn .verb"))
	require.Equal(t, []string{"FAILED  check: home was visited twice"}, p.texts("#diagram .failure"))
	p.screenshot("viewer")

	p.click("#diagram .fault text", "reply-lost")
	require.Equal(t, []string{`Commit "home"`}, p.texts("#panel h3"))
	require.Contains(t, p.texts("#panel")[0], "ada → store 1")
	require.Contains(t, p.texts("#panel")[0], "fault: reply-lost")
	p.click("#diagram text", `Prewrite "shop"`)
	require.Contains(t, p.texts("#panel")[0], `Mutations[0]: (Key "shop" Value "x")`)
	p.screenshot("viewer-message")
	p.do(chromedp.KeyEvent("j"))
	require.Equal(t, []string{`Commit "shop"`}, p.texts("#panel h3"))
}

func TestViewerLeadsWithTheCause(t *testing.T) {
	p := draw(t, sim.Config{}, 0, func(w *simtest.World, db *app.Client) {
		w.Do(func(world *sim.World) { world.Split(world.Boundary([]byte("m"))) })
		_, err := db.Admin().SplitRegions(w.Context(), [][]byte{[]byte("t")})
		w.NoErr(err)
		w.Script("delay by=20ms verb=Prewrite key=page/7\nlose-reply verb=Commit key=page/21")
		w.Go("ada", func(ctx context.Context) error {
			for i := range 30 {
				_ = visit(ctx, db, fmt.Sprint("page/", i)) // one outcome is unknown
			}
			return nil
		})
		w.Wait()
		w.Errorf("30 visits, of which 29 were counted")
	})
	require.Equal(t, []string{
		"Failure", "Unknown outcome or met a fault", "Faults and reorderings", "Other transactions", "Legend",
	}, p.texts("#panel h2"))
	require.Equal(t, []string{"the test", "T22 · ada", "T8 · ada", "slow", "reply-lost", "T1 · ada"},
		p.texts("#panel .card b span:first-child")[:6])
	require.Equal(t, []string{"reply-lost on its Commit", "slow on its Prewrite"}, p.texts("#panel .met"))
	require.Equal(t, []string{"reply-lost"}, p.texts("#diagram .fault"), "the diagram opens at the cause")
	p.screenshot("viewer-cause")

	p.await(`(document.getElementById("scroller").scrollTop = 0, document.body.innerText.includes("SplitRegion"))`)
	require.Equal(t, 2, strings.Count(p.diagram(), " splits; "))
	require.NotContains(t, strings.Join(p.texts("#diagram .fault"), " "), "split")
	require.NotContains(t, p.diagram(), "Timestamp")
	p.click("#timestamps", "")
	p.awaitText("#diagram text", "Timestamp")
	require.Contains(t, p.texts(".lane"), "PD")
}

func TestViewerFiltersByKeyTransactionAndTask(t *testing.T) {
	p := draw(t, sim.Config{}, 0, lostReply)
	shows := func(want, hidden string) {
		t.Helper()
		require.Contains(t, p.diagram(), want)
		require.NotContains(t, p.diagram(), hidden)
		require.Contains(t, p.diagram(), "FAILED")
		p.click("#clear", "")
		p.await(`document.getElementById("clear").hidden`)
		require.Contains(t, p.diagram(), hidden)
	}
	p.do(chromedp.SendKeys(chromedp.CSS("#key"), "sho"))
	shows(`Get "shop"`, `Get "home"`)
	p.do(chromedp.SendKeys(chromedp.CSS("#txn"), "t3"))
	shows(`Prewrite "home"="xx"`, `Prewrite "home"="x"`)
	p.click(".lane", "ada")
	shows(`Get "home"`, `Get "shop"`)

	require.NotContains(t, p.diagram(), "SafePoint")
	p.click("#routine", "")
	p.await(`(document.getElementById("scroller").scrollTop = 0, document.body.innerText.includes("SafePoint"))`)
}

func TestViewerShowsTuplesAndWhereKeysDiffer(t *testing.T) {
	rooms, long := tuple.Of2[string, int](tuple.New("room")), strings.Repeat("same/", 12)
	p := draw(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		w.Script("lose-reply verb=Commit")
		for _, key := range []string{string(rooms.Key("oslo", 900)), long + "ada/" + long, long + "bob/" + long} {
			_ = visit(w.Context(), db, key) // the first outcome is unknown
		}
	})
	require.Contains(t, p.diagram(), `Get ("room", "oslo", 900)`)
	require.Regexp(t, `Get "same/.*….*/ada/.*….*"`, p.diagram())
	require.Regexp(t, `Get "same/.*….*/bob/.*….*"`, p.diagram())
	p.awaitText("#panel", "in the call at viewer_test.go:")
}

func TestViewerShowsMarkupAsText(t *testing.T) {
	const markup = `<script>window.broken=1</script>`
	const image = `<img src=x onerror=broken=1>`
	p := draw(t, sim.Config{}, 0, func(w *simtest.World, db *app.Client) {
		w.Go(image, func(ctx context.Context) error { return visit(ctx, db, markup) })
		w.Wait()
		w.Errorf("%s", markup+image)
	})
	require.Contains(t, p.texts(".lane"), image)
	require.Contains(t, p.diagram(), `Get "`+markup+`"`)
	for _, text := range []string{"Prewrite", "T1 committed", "FAILED"} {
		p.click("#diagram text", text)
		require.Contains(t, p.texts("#panel")[0], markup)
		require.True(t, eval[bool](p, `!window.broken && document.scripts.length === 2 && document.images.length === 0`))
	}
}

func TestViewerDrawsARunWithAllFaults(t *testing.T) {
	cfg := sim.Config{Faults: sim.AllFaults, Splits: [][]byte{[]byte("m")}, Disturbance: 25 * time.Millisecond}
	p := draw(t, cfg, 3, func(w *simtest.World, db *app.Client) {
		for i := range 4 {
			w.Go(fmt.Sprint("visitor-", i), func(ctx context.Context) error {
				for range 4 {
					_ = visit(ctx, db, "home", fmt.Sprint("page/", w.Choose(3))) // any outcome is worth drawing
				}
				return nil
			})
		}
	})
	require.NotEmpty(t, p.texts("#diagram .fault"))
	p.screenshot("viewer-faults")
	p.await(`(reveal(rows.find(e => e.error?.includes('locked "page/')).y), draw(), true)`)
	require.Regexp(t, `locked "page/\d" by T\d`, p.diagram())
	// An exception in any row or in the details of any item fails the test.
	require.Greater(t, eval[int](p, `
		for (let y = 0; y < height; y += 1200) reveal(y), draw();
		shown.map(item => (selected = item, fillPanel())).length`), 100)
}

func TestViewerDrawsOnlyTheVisiblePartOfALongRun(t *testing.T) {
	const requests = 25_000
	picture := &view.Picture{Title: "100,000 events"}
	for i := range requests {
		e := view.Event{
			At: time.Duration(i) * time.Millisecond, Task: fmt.Sprint("task-", i%6), Store: uint64(1 + i%3),
			Request: strconv.Itoa(i), Verb: "Get", Txn: strconv.Itoa(i), Keys: []string{fmt.Sprint("key-", i, ".")},
		}
		for _, e.Kind = range []view.Kind{view.Send, view.Arrive, view.Execute, view.Reply} {
			picture.Events = append(picture.Events, e)
		}
	}
	p := openPicture(t, picture)
	require.Equal(t, []string{"100,000 of 100,000 events"}, p.texts("#count"))
	p.await(`(document.getElementById("scroller").scrollTop = 1e9, document.body.innerText.includes("key-24999."))`)
	require.Less(t, eval[int](p, `document.querySelectorAll("*").length`), 4000)
	p.click("#diagram text", "key-24999.")
	require.Equal(t, []string{`Get "key-24999."`}, p.texts("#panel h3"))
	p.do(chromedp.SendKeys(chromedp.CSS("#key"), "-777."))
	require.Equal(t, []string{"4 of 100,000 events"}, p.texts("#count"))
}

func TestViewerDrawsAPathOfTheModelChecker(t *testing.T) {
	write := explore.Program{Name: "writer", Ops: []explore.Op{{Kind: explore.Write, Keys: []string{"a"}}}}
	picture, err := explore.New(explore.Config{
		Name: "a lost reply", Peers: 1, Clients: []explore.Program{write}, Budget: explore.Budget{explore.Lose: 1},
	}).Picture("c1 begins\nc1: prewrite a of T1 → ok\nc1 does not hear: prewrite a of T1 → ok")
	require.NoError(t, err)
	p := openPicture(t, picture)
	require.Equal(t, []string{"reply-lost"}, p.texts("#diagram .fault"))
	require.Equal(t, []string{"T1 undecided"}, p.texts("#diagram .txn .verb"))
	p.screenshot("viewer-explore")
}

// This test follows a user: it runs a failing test, and opens the file that the test has written.
func TestViewerShowsTheWriteSkewOfTheElection(t *testing.T) {
	dir := t.TempDir()
	program, path := filepath.Join(dir, "election.exe"), filepath.Join(dir, "run.html")
	out, err := exec.CommandContext(t.Context(), "go", "-C", "../..", "test", "-vet=off", "-c", "-o", program,
		"./examples/election").CombinedOutput()
	require.NoError(t, err, "%s", out)
	search := exec.CommandContext(t.Context(), program, "-test.run=^TestOneLeader$/^20ms$", "-planted", "-sim.html="+path)
	search.Dir = dir
	out, err = search.CombinedOutput()
	require.Error(t, err, "%s", out)

	p := openFile(t, path)
	require.Equal(t, []string{"T1 committed", "T2 committed"}, p.texts("#diagram .txn .verb"))
	require.Equal(t, 2, strings.Count(p.diagram(), `Scan ["claim/", "claim0") → nothing`))
	require.Contains(t, p.diagram(), "ada is held back before its scan")
	require.Contains(t, p.diagram(), "no serial order")
	require.Contains(t, p.diagram(), "precedes T2, which changed")
	require.Len(t, p.texts("#diagram .cycle"), 2)
	require.Subset(t, p.texts("#panel .card b"), []string{"T1 precedes T2", "T2 precedes T1"})
	p.screenshot("viewer-election")
	if *readme {
		p.do(chromedp.EmulateViewport(1240, 720, chromedp.EmulateScale(1.5)))
		p.await(`document.getElementById("sheet").offsetWidth < 1000`)
		require.NoError(t, os.WriteFile("../../docs/failing-run.png", p.capture("light"), 0o644))
	}
}
