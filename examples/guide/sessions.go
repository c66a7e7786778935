package guide

import (
	"context"
	"errors"
	"time"
	"unicode/utf8"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// session is a record that expires. All functions take the time from timestamps, so only PD's clock matters.
type session struct {
	ID, User string
	Expires  time.Time
}

func (s session) isLiveAt(now tikvx.Timestamp) bool { return s.Expires.After(now.Time()) }

var (
	sessionIDs = tuple.Of1[string](tuple.New("session").Sub("id"))
	byExpiry   = tuple.Of1[int64](tuple.New("session").Sub("expiry")) // Unix time in milliseconds

	sessions = table.New(tuple.Space(sessionIDs), func(s session) []byte { return sessionIDs.Key(s.ID) },
		table.Sorted(tuple.Space(byExpiry), func(s session) []byte { return byExpiry.Key(s.Expires.UnixMilli()) }))
)

// errNotText rejects a string that JSON would store with other bytes.
var errNotText = errors.New("a session's ID and user must be valid UTF-8")

// startSession stores a session that expires after ttl. It replaces any session that has the same ID.
func startSession(ctx context.Context, tx *tikvx.Txn, id, user string, ttl time.Duration) error {
	if !utf8.ValidString(id) || !utf8.ValidString(user) {
		return errNotText
	}
	return sessions.Put(ctx, tx, session{ID: id, User: user, Expires: tx.StartTS().Time().Add(ttl).UTC()})
}

// renewSession lets a session expire after ttl from now. It fails with ErrNotFound if the session has expired.
func renewSession(ctx context.Context, tx *tikvx.Txn, id string, ttl time.Duration) error {
	return sessions.Update(ctx, tx, sessionIDs.Key(id), func(s *session) error {
		if !s.isLiveAt(tx.StartTS()) {
			return tikvx.ErrNotFound
		}
		s.Expires = tx.StartTS().Time().Add(ttl).UTC()
		return nil
	})
}

// getSession fails with ErrNotFound if the session has expired, whether or not it has been deleted yet.
func getSession(ctx context.Context, snapshot *tikvx.Snapshot, id string) (session, error) {
	s, err := sessions.Get(ctx, snapshot, sessionIDs.Key(id))
	if err == nil && !s.isLiveAt(snapshot.TS()) {
		return session{}, tikvx.ErrNotFound
	}
	return s, err
}

// listSessions returns a page of the sessions that have not expired. Only an empty cursor marks the last page.
func listSessions(ctx context.Context, snapshot *tikvx.Snapshot, cursor string) ([]session, string, error) {
	q := table.Query{Range: sessionIDs.Range(), Limit: 20, Cursor: cursor}
	return sessions.PageWhere(ctx, snapshot, q, func(s session) bool { return s.isLiveAt(snapshot.TS()) })
}

// sweepSessions deletes the expired sessions, in one transaction for each page. Call it regularly, also after errors.
// Concurrent calls are safe, but conflict with each other. A record that cannot be decoded stops each call with
// table.ErrCorrupt, until it is repaired.
//
// Each call steps over the index entries that earlier calls have deleted, until GC and compaction remove them. If that
// becomes slow, begin the range where the last call has ended, as examples/expiry does.
func sweepSessions(ctx context.Context, db *tikvx.Client) error {
	for cursor := ""; ; {
		var next string // cursor must not change before the commit, because Update can run the function again
		err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
			next, err = deleteExpired(ctx, tx, cursor)
			return err
		}, tikvx.AllowDiskFull()) // only deletions can make room on an almost full disk
		if err != nil || next == "" {
			return err
		}
		cursor = next
	}
}

// deleteExpired deletes a page of expired sessions, and returns the next page's cursor.
func deleteExpired(ctx context.Context, tx *tikvx.Txn, cursor string) (string, error) {
	past := byExpiry.Range(tuple.Before(tx.StartTS().Time().UnixMilli()))
	expired, next, err := sessions.Page(ctx, tx, table.Query{Range: past, Limit: 100, Cursor: cursor})
	if err != nil {
		return "", err
	}
	var keys [][]byte
	for _, s := range expired {
		keys = append(keys, sessionIDs.Key(s.ID))
	}
	return next, sessions.Delete(ctx, tx, keys...)
}
