package backoff

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const (
	// wrongServerLimit is how long a running service retries the rejections of a wrong server.
	wrongServerLimit = time.Minute
	// wrongServerGap is the time without a rejection after which the next one begins a new series. It exceeds the time
	// between a service's attempts.
	wrongServerGap = 30 * time.Second
)

// IsWrongServer reports whether a cause can mean that an address leads to another cluster, or to a server that is not
// TiKV. That happens for a moment when a server inherits the IP address of another.
func IsWrongServer(cause ports.CauseKind) bool {
	return cause == ports.CauseOtherCluster || cause == ports.CauseUnimplemented
}

// WrongServer is the retry budget of a running service, such as a watch, for the causes of [IsWrongServer]. A single
// call fails at once with such a cause. The service resets the budget to its zero value whenever it makes progress.
type WrongServer struct {
	// giveUpAt is the end of the current series' budget, and lapsesAt the time from which a rejection begins a new series.
	giveUpAt, lapsesAt ports.Instant
}

// Allow records a failure, and reports whether to retry: its cause must be one of [IsWrongServer], and such failures
// must have lasted for less than a minute.
func (w *WrongServer) Allow(now ports.Instant, cause ports.CauseKind) bool {
	if !IsWrongServer(cause) {
		return false
	}
	if now >= w.lapsesAt {
		w.giveUpAt = now.Add(wrongServerLimit)
	}
	w.lapsesAt = now.Add(wrongServerGap)
	return now < w.giveUpAt
}

// Fingerprint adds the budget to a machine's fingerprint.
func (w *WrongServer) Fingerprint(h *sm.Hash) {
	h.Instant(w.giveUpAt)
	h.Instant(w.lapsesAt)
}
