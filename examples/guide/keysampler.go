package guide

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/tuple"
)

// KeySampler is a hook that logs the first key of every hundredth request, to find a hot prefix.
//
// Pass tikvx.WithHooks(&KeySampler{Log: slog.Default()}) to Open. The sampler sees only that client's reads and writes.
// Remove it when you have the answer, since it costs a goroutine for each request and writes keys to your log.
type KeySampler struct {
	Log      *slog.Logger
	requests atomic.Uint64
}

// Admit implements app.AdmitHook. It admits every request.
func (s *KeySampler) Admit(ctx context.Context, _ tikvx.RequestStart, key []byte) (tag []byte, err error) {
	if s.requests.Add(1)%100 == 0 {
		s.Log.InfoContext(ctx, "sampled request", "key", tuple.Format(key))
	}
	return nil, nil
}
