package drive

import (
	"context"
	"testing"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// BenchmarkRun measures the driver's overhead for an operation with one request. The response is posted either inline
// or by another goroutine.
func BenchmarkRun(b *testing.B) {
	answers := make(chan request, 1)
	go func() {
		for r := range answers {
			r.reply()
		}
	}()
	for name, submit := range map[string]func(request){
		"inline": request.reply, "across": func(r request) { answers <- r },
	} {
		b.Run(name, func(b *testing.B) {
			d, f := startDriver(func(cfg *Config) { cfg.LetPanic = false })
			f.submit = submit
			pool := NewPool[singleRequest](d, fakePool(d).codec)
			b.ReportAllocs()
			for b.Loop() {
				op := pool.Op()
				if err := op.Run(context.Background()); err != nil {
					b.Fatal(err)
				}
				op.Release()
			}
			if err := d.Close(context.Background()); err != nil {
				b.Fatal(err)
			}
		})
	}
	close(answers)
}

// singleRequest is a state machine that sends one request.
type singleRequest struct {
	done    bool
	header  ports.Header
	request ports.RawGetRequest
}

func (m *singleRequest) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventStart {
		out.Send(env.Token(), ports.Endpoint{Store: 1}, &m.header, &m.request, ports.Never)
		return
	}
	m.done = true
	out.Answer()
}

func (m *singleRequest) Done() bool           { return m.done }
func (m *singleRequest) Fingerprint(*sm.Hash) {}
func (m *singleRequest) String() string       { return "single" }
