package simtest

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

func TestEachBugKeepsItsTranscript(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "x[1].log")
	// hunt runs a test that fails with the message in one seed, and returns its output and the seeds that ran.
	hunt := func(seeds int, failing uint64, message string) (out *fakeReporter, ran []uint64) {
		out = &fakeReporter{}
		s := settings{seeds: seeds, hasFirst: true, seed: failing}
		newTestSession(t, out, sim.Config{}, s, file, func(w *World, _ *app.Client) {
			ran = append(ran, w.Seed())
			if w.Seed() == failing && message != "" {
				w.Errorf("%s", message)
			}
		}).run()
		return out, ran
	}
	hunt(1, 1, "9 orders are lost")
	out, _ := hunt(1, 2, "an order is doubled")
	second := filepath.Join(dir, "x[1]~a40267ba.log")
	require.Contains(t, out.String(), "-sim.replay="+filepath.ToSlash(second))
	require.NoError(t, (&Transcript{Seed: 8}).Write(filepath.Join(dir, "x[1]~other.log")), "that of another test")

	out, ran := hunt(1, 9, "")
	require.Equal(t, []uint64{1, 2, 9}, ran)
	require.Contains(t, out.logged.String(),
		"1 seeds from 0x9 and the transcripts "+filepath.ToSlash(file+", "+second)+" passed")
	out, _ = hunt(0, 2, "an order is doubled")
	require.Contains(t, out.String(), "found by:       a transcript")

	hunt(1, 3, "10 orders are lost")
	hunt(1, 4, "an order is doubled")
	_, ran = hunt(0, 0, "")
	require.Equal(t, []uint64{3, 4}, ran, "each bug has replaced its own transcript")

	require.NoError(t, os.Remove(file))
	hunt(1, 5, "an order is doubled")
	_, ran = hunt(0, 0, "")
	require.Equal(t, []uint64{5}, ran, "without the first file")
}

func TestLeakKeepsOneTranscript(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.log")
	for _, test := range []Test{
		func(*World, *app.Client) { startWaiter() },
		func(w *World, _ *app.Client) { w.Errorf("wrong") },
		func(*World, *app.Client) { startWaiter() },
	} {
		newTestSession(t, &fakeReporter{}, sim.Config{}, settings{seeds: 1}, file, test).run()
	}
	stored, err := storedTranscripts(file)
	require.NoError(t, err)
	require.Len(t, stored, 2)
	text, err := readText(file)
	require.NoError(t, err)
	require.Contains(t, text, "# stuck: a goroutine still waits")
}

func secondLeak() { select {} }

func firstPanic(m map[int]int)  { m[0] = 1 }
func secondPanic(m map[int]int) { m[0] = 1 }

// A test cannot choose the message of a leak or of a panic, so the function must distinguish them.
func TestLeaksAndPanicsOfDifferentFunctionsKeepTheirTranscripts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.log")
	inTask := func(f func(map[int]int)) Test {
		return func(w *World, _ *app.Client) {
			w.Go("t", func(context.Context) error { f(nil); return nil })
		}
	}
	bugs := map[string]Test{
		`AllowLeaks("simtest.waitForEver")`: func(*World, *app.Client) { startWaiter() },
		`AllowLeaks("simtest.secondLeak")`:  func(*World, *app.Client) { go secondLeak() },
		"\n# in simtest.firstPanic\n":       inTask(firstPanic),
		"\n# in simtest.secondPanic\n":      inTask(secondPanic),
	}
	for range 2 {
		for _, test := range bugs {
			newTestSession(t, &fakeReporter{}, sim.Config{}, settings{seeds: 1}, file, test).run()
		}
	}
	stored, err := storedTranscripts(file)
	require.NoError(t, err)
	require.Len(t, stored, len(bugs))
	var all strings.Builder
	for _, path := range stored {
		text, err := readText(path)
		require.NoError(t, err)
		all.WriteString(text)
	}
	for want := range bugs {
		require.Contains(t, all.String(), want)
	}
}

func TestFunctionOfALeak(t *testing.T) {
	const stack = "sync.(*WaitGroup).Wait(0x1)\n\t/go/wg.go:9 +0x1\n" +
		"a.io/b.(*T).f(...)\n\t/b/t.go:12\ncreated by a.io/b.New in goroutine 7\n\t/b/t.go:1 +0x2\n"
	require.Equal(t, "b.(*T).f", functionToAllow(stack, "b"))

	_, self, _, _ := runtime.Caller(0)
	const wait = "sync.(*Cond).Wait(0x1)\n\t/go/cond.go:9 +0x1\n"
	const serve = "net/http.(*conn).serve(0x1)\n\t/go/server.go:9 +0x1\n"
	own := "github.com/tikvx/tikvx/adapters/sim/simtest.wait()\n\t" + path.Dir(self) + "/own.go:1 +0x1\n"
	for stack, want := range map[string]string{
		wait + "created by a.io/b.New in goroutine 7\n\t/b/t.go:1 +0x2\n":                              "b.New",
		wait + own + serve + "created by net/http.(*Server).Serve in goroutine 7\n\t/go/server.go:1\n": "http.(*conn).serve",
		wait + own: "",
	} {
		require.Equal(t, want, functionToAllow(stack, "b"))
	}
}

func TestFailureMessagesDifferInMoreThanDigits(t *testing.T) {
	text := func(message, story string) string {
		return (&Transcript{Failure: Failure{Kind: "check", Text: message}, Story: []string{story}}).String()
	}
	stored := text("9 at 0xc0a after 2s\n\nkey a", "one story")
	for other, same := range map[string]bool{
		text("10 at 0xff after 1.5s\n\nkey a", "another story"):  true,
		text("-3 at 0x1 after 300ms\n\nkey a", ""):               true,
		text("1 2, 3 at 0x1 after 1h2m0.5s\n\nkey a", ""):        true,
		text("9 at 0xc0a after 2µs\n\nkey a", ""):                true,
		text("9 at 0xc0a after 2steps\n\nkey a", ""):             false,
		byteOrderMark + strings.ReplaceAll(stored, "\n", "\r\n"): true,
		text("9 at 0xc0a after 2s\n\nkey b", "one story"):        false,
		text("9 at 0xc0a after 2s", "key a"):                     false,
		"seed 0x1\n":                                             false,
	} {
		require.Equal(t, same, failureMessage(stored) == failureMessage(other), other)
	}
}
