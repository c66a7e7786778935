package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// runWithHolder runs a test as a task, on a cluster with two regions that meet at "m". The options apply to the client
// "holder".
func runWithHolder(t rapid.TB, opts []app.ClientOption, test func(ctx context.Context, h *holderTest) error) {
	t.Helper()
	w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("m")}})
	require.NoError(t, err)
	defer w.Close()
	h := &holderTest{w: w}
	h.holder, h.process, err = embed.Tasks(w, "holder", 1, opts...)
	require.NoError(t, err)
	h.other, _, err = embed.Tasks(w, "other", 2)
	require.NoError(t, err)
	h.run(func(ctx context.Context, task *sim.Task) {
		h.task = task
		h.failure = errors.Join(h.failure, test(ctx, h))
	})
	w.Run(w.Now().Add(4*time.Hour), func() bool { return h.running == 0 })
	require.Zero(t, h.running, "a call did not return")
	require.NoError(t, h.failure)
}

// holderTest has two clients: holder locks keys, and other needs them. process is the holder's process.
type holderTest struct {
	w             *sim.World
	holder, other *app.Client
	process       *sim.Client
	task          *sim.Task // the test's own task
	running       int
	failure       error
}

// run starts f as another task. runWithHolder waits for it.
func (h *holderTest) run(f func(ctx context.Context, task *sim.Task)) {
	h.running++
	h.w.Go(fmt.Sprint("task ", h.running), func(task *sim.Task) {
		defer func() { h.running-- }()
		ctx, cancel := embed.Context(h.w, 3*time.Hour)
		defer cancel()
		f(ctx, task)
	})
}

// free returns an error unless the other client can write the key within a second.
func (h *holderTest) free(ctx context.Context, key string) error {
	begin := h.w.Now()
	err := put(ctx, h.other, key, "w")
	if took := h.w.Now().Sub(begin); err == nil && took > time.Second {
		err = fmt.Errorf("it took %v to write %s", took, key)
	}
	return err
}
