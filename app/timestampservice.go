package app

import (
	"context"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/ports"
)

// WithTiDBOrigin lets requests name TiDB as their origin, which is not true. It relaxes one check of the stores.
//
// A store makes sure that the timestamps with which a client resolves or scans locks are not ahead of PD. For each such
// request it asks PD for a timestamp and logs the warning "possible invalid max_ts update"; if it cannot reach PD, a
// worker of its scheduler waits for seconds, and writes of other keys wait with it. For requests of TiDB it does none
// of this, and accepts timestamps that are up to a minute ahead (TiKV: storage.max-ts.max-drift).
//
// The client sends no timestamp that PD has not reached. With the option, a store would not notice if it did: it could
// then choose commit timestamps in the future, and reads could miss committed transactions. The default is to name no
// origin. On a cluster with PD's timestamp service, whose keyspace groups are ahead of each other, the option is
// [ErrMisuse].
func WithTiDBOrigin() ClientOption { return tidbOrigin{} }

type tidbOrigin struct{}

func (tidbOrigin) applyClient(s *clientSettings) { s.tidbOrigin = true }

// hasTimestampService reports whether PD's separate timestamp service allocates the timestamps of an oracle now.
func hasTimestampService(o ports.Oracle) bool {
	source, ok := o.(ports.TimestampServiceSource)
	return ok && source.HasTimestampService()
}

// checkTimestampService refuses to open a client that is not safe with PD's timestamp service. It gets one timestamp to
// learn the keyspace group. If there is no answer, or the host cannot wait for one, the client opens: the driver checks
// each timestamp in the same way.
func checkTimestampService(ctx context.Context, p *Ports, s *clientSettings) error {
	const op = "open"
	switch {
	case !hasTimestampService(p.Oracle):
		return nil
	case s.knobs.FromTiDB:
		return misuse(op, "WithTiDBOrigin", "the cluster has PD's timestamp service, and needs the stores' exact check")
	case !s.confined || p.Keyspace != nil:
		return nil
	}
	ev, err := await(ctx, func(sink ports.Sink) {
		p.Oracle.Timestamp(p.Timers.Now().Add(s.knobs.PDTimeout), ports.Tok{Gen: 1}, sink)
	})
	switch {
	case err != nil:
		return unanswered(ctx, op, ports.Cause{})
	case ev.Kind == ports.EventTimestamp && !drive.AdmitTimestamp(&ev):
		return refused(op, ErrRejected, "WithKeyspace", ev.Cause.Text)
	}
	return nil
}
