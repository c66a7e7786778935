//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tikvx/tikvx/app"
)

// drawLoopProgram returns a program whose process repeats a read for a number of rounds, and so looks like a task that
// polls. Each round leaves a mark that survives a kill. The seeds take the loops in turn. Their first round has the
// plainest program, and the later rounds draw the read, a sleep and another task.
func drawLoopProgram(seed uint64) (p drawnProgram) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 2)), raw: true}
	loops := countedLoops()
	p.bounds, p.recovery = searchWithAKill, sequence()
	rounds, read := 5, readKey
	var others []action
	if seed >= uint64(len(loops)) {
		rounds, g.raw = 4+g.IntN(4), g.IntN(2) == 0
		if !g.raw {
			read = oneOf(g, readKey, viewKey)
		}
		if g.IntN(3) == 0 {
			read = afterASleep(read)
		}
		if g.IntN(2) == 0 {
			others = append(others, action{"write y", func(ctx context.Context, c caller) string {
				return errorClass(store(ctx, c, "y", "B"))
			}})
		}
	}
	loop := loops[seed%uint64(len(loops))]
	p.cfg.RawKeys = g.raw
	text := fmt.Sprintf("%d rounds of %s, %s", rounds, read.text, loop.text)
	p.tasks = append([]action{{text, func(ctx context.Context, c caller) string {
		loop.run(ctx, c, rounds, func(key string) {
			mark := read.run(ctx, c, key)
			*c.marks += mark
		})
		return ""
	}}}, others...)
	return p
}

// countedLoop calls round, which reads a key and leaves a mark, about n times without waiting for another task.
type countedLoop struct {
	text string
	run  func(ctx context.Context, c caller, n int, round func(key string))
}

// countedLoops returns a loop for each way in which a task shows that it has counted its rounds.
func countedLoops() []countedLoop {
	return []countedLoop{
		{"and the end", func(_ context.Context, _ caller, n int, round func(string)) {
			for range n {
				round("x")
			}
		}},
		{"and a write", func(ctx context.Context, c caller, n int, round func(string)) {
			for range n {
				round("x")
			}
			_ = store(ctx, c, "x", "A")
		}},
		{"with two reads in each", func(_ context.Context, _ caller, n int, round func(string)) {
			for range n {
				round("x")
				round("z")
			}
		}},
		{"between two writes and their reads", func(ctx context.Context, c caller, n int, round func(string)) {
			for _, rounds := range []int{1, n, 1} {
				_ = store(ctx, c, "x", fmt.Sprint(rounds))
				for range rounds {
					round("x")
				}
			}
		}},
		{"with a write that changes only in the last", func(ctx context.Context, c caller, n int, round func(string)) {
			for i := range n + 2 {
				_ = store(ctx, c, "x", fmt.Sprint(i/n))
				round("x")
			}
		}},
		{"between writes of one value", func(ctx context.Context, c caller, n int, round func(string)) {
			for i, rounds := range []int{0, n, 0, 1} {
				_ = store(ctx, c, "x", fmt.Sprint(i/3))
				for range rounds {
					round("x")
				}
			}
		}},
	}
}

// loopRead is the call of a round. It returns the round's mark.
type loopRead struct {
	text string
	run  func(ctx context.Context, c caller, key string) string
}

var readKey = loopRead{"get", func(ctx context.Context, c caller, key string) string {
	if c.raw {
		return valueOrClass(c.db.Raw().Get(ctx, []byte(key)))
	}
	return valueOrClass(c.db.Get(ctx, []byte(key)))
}}

var viewKey = loopRead{"View {get}", func(ctx context.Context, c caller, key string) (seen string) {
	err := c.db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
		seen = valueOrClass(s.Get(ctx, []byte(key)))
		return nil
	})
	return seen + errorClass(err)
}}

func afterASleep(read loopRead) loopRead {
	return loopRead{"{sleep; " + read.text + "}", func(ctx context.Context, c caller, key string) string {
		time.Sleep(30 * time.Millisecond)
		return read.run(ctx, c, key)
	}}
}

// store writes a raw key or a transactional one.
func store(ctx context.Context, c caller, key, value string) error {
	if c.raw {
		return c.db.Raw(app.Atomic()).Put(ctx, []byte(key), []byte(value))
	}
	return writeKey(ctx, c.db, key, value)
}
