// Package util has the context values and request sources of client-go's API.
package util

import "context"

type sessionKey struct{}

// SessionID is the context key of a session's ID. Its only effect is that the ID 0 suppresses a commit's callback.
var SessionID = sessionKey{}

// SetSessionID returns a context with a session's ID.
func SetSessionID(ctx context.Context, id uint64) context.Context {
	return context.WithValue(ctx, SessionID, id)
}
