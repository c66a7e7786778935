package app

import (
	"strconv"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// Awaited describes the lock or PD request that a call was waiting for when it failed. It is zero if the call was
// waiting only for stores, or not at all.
type Awaited struct {
	// PD describes the pending PD request, such as "a timestamp" or "the region of a key", or is empty. [Error.Detail] has
	// PD's error message, if there was one.
	PD string
	// Holder is the start timestamp of the transaction whose lock blocked the call, or 0. That transaction's client is
	// alive, or was until recently.
	Holder ports.Timestamp
	// Age is that transaction's age when its lock was last checked, or 0 if it was never checked.
	Age time.Duration
}

// awaitedOf extracts the wait from a failure. Failures that do not end a wait, such as rejections and conflicts, yield
// the zero value.
func awaitedOf(f *sm.Failure) Awaited {
	switch f.Code {
	case sm.FailCancelled, sm.FailDeadline, sm.FailLost, sm.FailLocked, sm.FailLockTimeout:
	default:
		return Awaited{}
	}
	w := Awaited{PD: f.Wait.PD, Holder: f.Wait.Holder}
	if f.Wait.Seen > f.Wait.Holder {
		w.Age = ts.Sub(f.Wait.Seen, f.Wait.Holder)
	}
	return w
}

// text returns the suffix that describes the wait in an error message.
func (w *Awaited) text() string {
	s := ""
	if w.Holder != 0 {
		s = "; waited for the lock of transaction " + strconv.FormatUint(uint64(w.Holder), 10)
		if w.Age > 0 {
			s += ", " + w.Age.String() + " old"
		}
	}
	if w.PD != "" {
		s += "; waited for " + w.PD + " from PD"
	}
	return s
}
