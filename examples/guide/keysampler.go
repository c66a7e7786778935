package guide

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/tuple"
)

// keySampler is a hook that logs the first key of every hundredth request.
type keySampler struct {
	log      *slog.Logger
	requests atomic.Uint64
}

func (s *keySampler) Admit(ctx context.Context, _ tikvx.RequestStart, key []byte) (tag []byte, err error) {
	if s.requests.Add(1)%100 == 0 {
		s.log.InfoContext(ctx, "sampled request", "key", tuple.Format(key))
	}
	return nil, nil
}
