package drive

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// oneEffect is a state machine that emits one effect and is then done.
type oneEffect struct {
	emit func(ports.Tok, *sm.Effects)
	done bool
}

func (m *oneEffect) Step(env *sm.Env, _ *ports.Event, out *sm.Effects) {
	m.emit(env.Token(), out)
	m.done = true
	out.Answer()
}

func (m *oneEffect) Done() bool           { return m.done }
func (m *oneEffect) Fingerprint(*sm.Hash) {}
func (m *oneEffect) String() string       { return "one effect" }

// No effect gets a reversed range to the network, whatever its command.
func TestReversedRangeIsNotSent(t *testing.T) {
	d, f, _ := startWithPanic(&panicVisitor{})
	defer closeDriver(t, d)
	run := func(emit func(ports.Tok, *sm.Effects)) error {
		op := NewPool[oneEffect](d, key.Codec{}).Op()
		defer op.Release()
		op.Machine = oneEffect{emit: emit}
		return op.Run(context.Background())
	}
	send := func(req ports.Request) error {
		return run(func(tok ports.Tok, out *sm.Effects) {
			out.Send(tok, ports.Endpoint{Store: 1}, &ports.Header{}, req, ports.Never)
		})
	}
	reversed := ports.KeyRange{Start: []byte("b"), End: []byte("a")}
	list := []ports.KeyRange{{End: []byte("a")}, reversed}
	var broken *BrokenError
	for _, req := range []ports.Request{
		&ports.UnsafeDestroyRangeRequest{Range: reversed}, &ports.DeleteRangeRequest{Range: reversed},
		&ports.RawScanRequest{Range: reversed, Reverse: true}, &ports.RawChecksumRequest{Ranges: list},
		&ports.CoprocessorRequest{Tasks: []ports.CoprocessorTask{{Ranges: list}}},
	} {
		require.ErrorAs(t, send(req), &broken, "%T", req)
		require.Contains(t, broken.Panic, "ends before its start")
	}
	for _, emit := range []func(ports.Tok, *sm.Effects){
		func(tok ports.Tok, out *sm.Effects) {
			out.Open(tok, ports.Endpoint{Store: 1}, &ports.Header{}, &ports.CoprocessorRequest{Ranges: list}, ports.Never)
		},
		func(_ ports.Tok, out *sm.Effects) { out.Register(1, &ports.FeedRegistration{Range: reversed}) },
	} {
		require.ErrorAs(t, run(emit), &broken)
		require.Contains(t, broken.Panic, "ends before its start")
	}
	require.Empty(t, f.take())

	for _, r := range []ports.KeyRange{{}, {Start: []byte("b")}, {Start: []byte("b"), End: []byte("b")}} {
		require.NoError(t, send(&ports.ScanRequest{Range: r}))
		require.Len(t, f.take(), 1)
	}
}
