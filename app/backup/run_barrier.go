package backup

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/errscope"
	"github.com/tikvx/tikvx/ports"
)

// errUnproven means that the barrier is not where the backup has left it, so the source may be another one.
var errUnproven = errscope.New("the GC barrier has vanished or moved")

// ttlRounding exceeds what PD's whole seconds can add to a TTL that is read and set again, so that restarts never
// extend a barrier.
const ttlRounding = 3 * time.Second

// barrier is the backup's GC barrier. It also identifies the source: a replacement can have the same cluster ID, but
// it lacks the barrier or has an old one. It is safe for concurrent use.
type barrier struct {
	db     *app.Client
	log    *slog.Logger
	maxLag time.Duration
	// isLagGiven is false if maxLag is the default.
	isLagGiven bool
	// checkFolder must succeed before each move.
	checkFolder func() error
	// turn is a mutex, as a channel with one slot. It protects the fields below, and keeps check and move from
	// overlapping.
	turn chan struct{}
	name string
	// position is the timestamp that the last call of move has asked for.
	position ports.Timestamp
	// PD should have the barrier between lowest and highest. They differ while the outcome of a move is unknown.
	lowest, highest ports.Timestamp
	// seen is where this run has last found or set the barrier, or 0 if it was absent. It is valid if isSeen is set.
	seen   ports.Timestamp
	isSeen bool
	// granted is when the barrier of the previous run would have expired, or zero. Unless isLagGiven is set, no move
	// sets an earlier expiry: that run may have had a longer maxLag, and GC cannot be undone.
	granted time.Time
	// isShared is set once another writer has moved the barrier forward during this run. A barrier that is ahead when
	// the run begins shows no such writer: the folder may have been restored from an older copy.
	isShared bool
	// hasWarned is set once a collector that ignores barriers was reported.
	hasWarned bool
}

// newBarrier returns the barrier of a backup whose newest file is given. It expects the barrier anywhere between the
// two ends of that file, because the run that wrote the file may have ended before it moved the barrier.
func newBarrier(r *runner, newest entry) *barrier {
	return &barrier{
		db: r.db, log: r.log, name: r.settings.barrier, maxLag: r.opts.MaxLag, checkFolder: r.checkOwnership,
		turn: make(chan struct{}, 1), lowest: newest.after, highest: newest.through, isLagGiven: r.isLagGiven,
	}
}

// check returns errUnproven unless the source has the barrier at the expected timestamp. Success shows that all earlier
// reads came from the backup's source, and not from a replacement.
func (b *barrier) check(ctx context.Context) error {
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	asked := time.Now()
	state, err := b.db.Admin().GCState(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(state.Barriers, func(x app.Barrier) bool { return x.Name == b.name })
	// A collector that honours barriers advances the txn safe point first, and never past a barrier.
	if state.SafePoint > state.TxnSafePoint ||
		i >= 0 && state.Barriers[i].TTL > 0 && state.TxnSafePoint > state.Barriers[i].TS {
		b.warnOfCollector()
	}
	var found ports.Timestamp
	if i >= 0 {
		found = state.Barriers[i].TS
		if ttl := state.Barriers[i].TTL; !b.isSeen && !b.isLagGiven && ttl != app.Forever {
			b.granted = asked.Add(ttl - ttlRounding)
		}
	}
	b.isShared = b.isShared || b.isSeen && found > max(b.seen, b.highest)
	b.seen, b.isSeen = found, true
	if i < 0 || found < b.lowest || found > b.highest || b.isShared {
		return errUnproven
	}
	return nil
}

// claimBarrier sets the barrier at ts, wherever it is now. If a backup on a copy of the folder moves it too,
// claimBarrier leaves it to that backup, and records and sets a barrier with a new name. No base may be in progress.
func (r *runner) claimBarrier(ctx context.Context, ts ports.Timestamp) error {
	if err := r.barrier.check(ctx); err != nil && !errors.Is(err, errUnproven) {
		return err
	}
	if r.barrier.isShared {
		renamed := r.settings
		renamed.barrier = barrierPrefix + newID()
		if err := r.publishJSON(settingsName, renamed.members()); err != nil {
			return err
		}
		r.log.Warn("another backup, probably in a duplicate of this folder, uses the same GC barrier; creating a new one",
			"shared", r.settings.barrier, "barrier", renamed.barrier)
		r.settings = renamed
		r.barrier = newBarrier(r, baseAt(ts))
	}
	return r.barrier.move(ctx, ts)
}

func (b *barrier) warnOfCollector() {
	if !b.hasWarned {
		b.hasWarned = true
		b.log.Warn("a garbage collector ignores barriers; the backup gets a gap if it stops for longer than " +
			"that collector keeps old versions")
	}
}

// pin returns the backup's position, and keeps the barrier from moving until unpin is called.
func (b *barrier) pin() (position ports.Timestamp, unpin func()) {
	b.turn <- struct{}{}
	return b.position, func() { <-b.turn }
}

// move sets the barrier at ts, to expire when ts is maxLag old, but not before granted. If both have passed, the
// barrier is set at the present instead, where it only identifies the source.
func (b *barrier) move(ctx context.Context, ts ports.Timestamp) error {
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	b.position = ts
	now, err := b.db.Timestamp(ctx)
	if err != nil {
		return err
	}
	if err := b.checkFolder(); err != nil {
		return err
	}
	ttl := max(b.maxLag-max(now.Time().Sub(ts.Time()), 0), time.Until(b.granted))
	if ttl <= 0 {
		ts, ttl = now, b.maxLag
	}
	ttl = max(ttl, time.Second) // PD rounds up to seconds, and a small remainder would look like a bare number
	b.lowest, b.highest = min(b.lowest, ts), max(b.highest, ts)
	if err := b.db.Admin().SetBarrier(ctx, app.Barrier{Name: b.name, TS: ts, TTL: ttl}); err != nil {
		return err
	}
	b.lowest, b.highest = ts, ts
	b.seen, b.isSeen = ts, true
	return nil
}
