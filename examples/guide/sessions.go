package guide

import (
	"context"
	"log/slog"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type session struct {
	ID, User string
	Expires  time.Time
}

var (
	sessionSpace = tuple.New("session")
	sessionIDs   = tuple.Of1[string](sessionSpace.Sub("id"))
	sessions     = table.Define[session](sessionSpace, table.ID(sessionIDs, "ID"),
		table.ExpiresAt(sessionSpace.Sub("expiry"), "Expires"))
)

func startSession(ctx context.Context, tx *tikvx.Txn, id, user string, ttl time.Duration) error {
	return sessions.Insert(ctx, tx, session{ID: id, User: user, Expires: tx.StartTS().Time().Add(ttl)})
}

// renewSession fails with ErrNotFound if the session has expired.
func renewSession(ctx context.Context, tx *tikvx.Txn, id string, ttl time.Duration) error {
	return sessions.Update(ctx, tx, sessionIDs.Key(id), func(s *session) error {
		s.Expires = tx.StartTS().Time().Add(ttl)
		return nil
	})
}

// sweepSessions frees the space of expired sessions once a minute, until ctx is done.
func sweepSessions(ctx context.Context, db *tikvx.Client, log *slog.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Minute):
		}
		if err := sessions.Sweep(ctx, db); err != nil && ctx.Err() == nil {
			log.Warn("sweeping sessions", "error", err)
		}
	}
}
