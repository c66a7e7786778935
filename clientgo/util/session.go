// Package util has the context values of client-go's API.
package util

import "context"

type sessionKey struct{}

// SessionID is the context key of a session's ID. client-go only logs the ID, and this module logs nothing.
var SessionID = sessionKey{}

// SetSessionID returns a context with a session's ID.
func SetSessionID(ctx context.Context, id uint64) context.Context {
	return context.WithValue(ctx, SessionID, id)
}
