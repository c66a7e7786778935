package pessimistic

import (
	"time"

	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Limit sets the transaction's [txn.Params].Within, which can change between calls. current is the newest timestamp
// that the driver has got from PD, for any transaction, or 0.
func (s *Session) Limit(within time.Duration, current ports.Timestamp) {
	s.within = within
	s.observeTS(current)
}

// observeTS records whether a timestamp that PD has reached is beyond the limit.
func (s *Session) observeTS(ts ports.Timestamp) {
	s.outlived = s.outlived || s.within > 0 && txn.Outlived(s.config.StartTS, s.within, max(ts, s.issuedTS))
}

// failIfLocksExpire applies rule 15, and reports whether it has failed the call. The heartbeats stop at the limit, so
// another transaction may since have written any key that was locked before the call's last request.
func (s *Session) failIfLocksExpire() bool {
	c := &s.call
	s.observeTS(0)
	onlyFirstLock := len(c.targets) == 1 && len(c.reservedKeys) == s.locks.count
	if !s.outlived || c.commit || s.locks.count == 0 || onlyFirstLock {
		return false
	}
	s.fail(End{Verdict: TooOld})
	return true
}
