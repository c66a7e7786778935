package app

import (
	"bytes"
	"context"
	"errors"

	"github.com/tikvx/tikvx/core/sm"
)

// AdmitHook can refuse, delay or tag requests. Pass it to [WithHooks] or [Hooks].
//
// A request is offered once, before it is first sent and before it waits for resource group tokens. If its region
// splits or merges, its keys are offered again as new requests. These requests are never offered:
//   - those that commit, roll back or keep alive a transaction, scan or resolve locks, or finish a flashback;
//   - those that repeat a write that may have been applied;
//   - those that are sent after their call has returned, except the flushes of a [Pipelined] transaction;
//   - those that are addressed to PD or to a whole store, such as the requests of [Admin.DestroyRange].
//
// The client does not read the requests that an application has encoded itself, so it offers all of those that go to a
// region. Otherwise a refusal leaves no locks, and a refused commit is [Aborted].
type AdmitHook interface {
	// Admit decides on one request. firstKey is the request's first key, or the bound at which its scan begins. It belongs
	// to the hook. r names the store that the client has chosen so far.
	//
	// A tag that is not empty replaces that of [ResourceTag] for this request and its retries. An error fails the call
	// with [ErrRefused], which wraps it. A panic is logged and also refuses the request. Several hooks are asked in order:
	// the first error ends the round, and the last tag wins.
	//
	// Unlike other hooks, Admit may block. It runs on its own goroutine, concurrently for the requests of one call, and
	// the transaction's heartbeats continue. A commit offers its other prewrites only after that of its primary key was
	// admitted. ctx has the values and the deadline of the call's context, and is done when the answer is no longer
	// needed. The call does not wait for Admit beyond its own deadline, but [Client.Close] does.
	Admit(ctx context.Context, r RequestStart, firstKey []byte) (tag []byte, err error)
}

// errHookPanicked is the reason for refusing a request whose hook has panicked.
var errHookPanicked = errors.New("the hook panicked")

// Admits implements [drive.Admitter].
func (h *hooks) Admits() bool { return len(h.admits) > 0 }

// Admit implements [drive.Admitter].
func (h *hooks) Admit(ctx context.Context, r RequestStart, key []byte) (answer sm.Admission) {
	for i := 0; i < len(h.admits) && answer.Err == nil; i++ {
		var tag []byte
		answer.Err = errHookPanicked
		h.admits[i].run(h.logger, func(k AdmitHook) { tag, answer.Err = k.Admit(ctx, r, bytes.Clone(key)) })
		if len(tag) > 0 {
			answer.Tag = bytes.Clone(tag)
		}
	}
	return answer
}

// refusalOf returns the cause of an [ErrRefused] from the hook's answer, which may be nil.
func refusalOf(answer *sm.Admission) error {
	if answer == nil {
		return nil
	}
	return withoutCodes(answer.Err)
}

// withoutCodes prepares the error of an application's callback for wrapping: see [foreignError]. err may be nil.
func withoutCodes(err error) error {
	var code Code
	var e *Error
	if errors.As(err, &code) || errors.As(err, &e) {
		return foreignError{err}
	}
	return err
}

// foreignError wraps a callback's error that comes from another call of a client. It hides that call's code. Otherwise
// a refused read could match [ErrNotFound], and a refused commit [ErrConflict].
type foreignError struct{ err error }

// Error implements error.
func (f foreignError) Error() string { return f.err.Error() }

// Is matches the errors that the callback's error matches, except codes.
func (f foreignError) Is(target error) bool {
	_, isCode := target.(Code)
	return !isCode && errors.Is(f.err, target)
}

// As finds the types that the callback's error wraps, except the client's own.
func (f foreignError) As(target any) bool {
	switch target.(type) {
	case *Code, **Error:
		return false
	}
	return errors.As(f.err, target)
}
