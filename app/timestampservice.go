package app

import (
	"context"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/ports"
)

// WithTiDBOrigin makes requests declare TiDB as their origin, although they do not come from TiDB. This relaxes the
// stores' max_ts check.
//
// A store verifies that the timestamps with which a client resolves or scans locks are not ahead of PD. For each such
// request it fetches a timestamp from PD and logs the warning "possible invalid max_ts update". If it cannot reach PD,
// a scheduler worker blocks for seconds, which also delays writes of other keys. For TiDB's requests the store skips
// all this, and accepts timestamps up to a minute ahead (TiKV: storage.max-ts.max-drift).
//
// The client never sends a timestamp that is ahead of PD. With this option a store would not notice if it did: the
// store could then choose commit timestamps in the future, and reads could miss committed transactions. By default
// requests declare no origin. The option causes [ErrMisuse] on a cluster with PD's timestamp service, where one
// keyspace group's clock can be ahead of another's.
func WithTiDBOrigin() ClientOption { return tidbOrigin{} }

type tidbOrigin struct{}

func (tidbOrigin) applyClient(s *clientSettings) { s.tidbOrigin = true }

// hasTimestampService reports whether the oracle's timestamps currently come from PD's separate timestamp (TSO)
// service.
func hasTimestampService(o ports.Oracle) bool {
	source, ok := o.(ports.TimestampServiceSource)
	return ok && source.HasTimestampService()
}

// checkTimestampService rejects settings that are unsafe with PD's timestamp service. It fetches one timestamp to find
// the keyspace group. If that request fails, or the host cannot block, the client opens anyway: the driver applies the
// same check to every timestamp.
func checkTimestampService(ctx context.Context, p *Ports, s *clientSettings) error {
	const op = "open"
	switch {
	case !hasTimestampService(p.Oracle):
		return nil
	case s.knobs.FromTiDB:
		return misuse(op, "WithTiDBOrigin", "the cluster has PD's timestamp service, and needs the stores' exact check")
	case !s.hasKeyspace || p.Keyspace != nil:
		return nil
	}
	ev, err := awaitEvent(ctx, func(sink ports.Sink) {
		p.Oracle.Timestamp(p.Timers.Now().Add(s.knobs.PDTimeout), ports.Tok{Gen: 1}, sink)
	})
	switch {
	case err != nil:
		return pdUnresponsiveError(ctx, op, ports.Cause{})
	case ev.Kind == ports.EventTimestamp && !drive.AdmitTimestamp(&ev):
		return newError(op, ErrRejected, "WithKeyspace", ev.Cause.Text)
	}
	return nil
}
