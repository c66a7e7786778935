package app

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestCodesHaveDistinctTextsAndMatch(t *testing.T) {
	texts := map[string]bool{}
	for c := ErrNotFound; c < numCodes; c++ {
		require.NotEmpty(t, c.text())
		require.False(t, texts[c.text()], "two codes say %q", c.text())
		texts[c.text()] = true
		require.ErrorIs(t, fmt.Errorf("wrapped: %w", c), c)
		require.ErrorIs(t, &Error{Code: c}, c)
	}
	require.Equal(t, "tikvx: key not found", ErrNotFound.Error())
	require.Equal(t, "tikvx: invalid code", numCodes.Error())
	require.NotErrorIs(t, ErrConflict, ErrKeyExists)
	for _, special := range []Code{ErrFinished, ErrConcurrentUse} {
		require.ErrorIs(t, special, ErrMisuse)
		require.ErrorIs(t, &Error{Code: special}, ErrMisuse)
		require.NotErrorIs(t, ErrMisuse, special)
	}
}

// Keys appear in an error's fields, but in none of its texts.
func TestErrorsAreRedacted(t *testing.T) {
	const secret = "secret-key"
	k := &ports.KeyError{
		Kind: ports.KeyWriteConflict, Text: "conflict on " + secret, Key: []byte(secret), Primary: []byte(secret),
		StartTS: 1, ConflictTS: 2, ConflictCommitTS: 3,
	}
	e := opError(t.Context(), "commit", Aborted, nil, &sm.Failure{Code: sm.FailConflict, KeyError: k})
	e.Keys = []KeyOutcome{{Key: []byte(secret), Outcome: Applied}}
	require.Equal(t, secret, string(e.Key))
	require.Equal(t, []ports.Timestamp{1, 2, 3}, []ports.Timestamp{e.StartTS, e.ConflictTS, e.ConflictCommitTS})
	for _, text := range []string{e.Error(), fmt.Sprint(e), fmt.Sprintf("%+v", e), fmt.Sprintf("%q", e)} {
		require.NotContains(t, text, secret)
		require.NotContains(t, text, fmt.Sprint([]byte(secret)))
	}
	require.Less(t, len(e.Error()), 200)
}

func TestErrorTextsShowTheirFields(t *testing.T) {
	for _, tt := range []struct {
		want string
		err  *Error
	}{
		{"tikvx: put: misuse (key): empty", misuse("put", "key", "empty")},
		{
			"tikvx: put: too large (entry): 7 bytes, limit 5; " +
				"split the value, or raise WithLimits and TiKV's raftstore.raft-entry-max-size",
			tooLarge("put", "entry", 7, 5),
		},
		{
			"tikvx: put: too large (transaction): 7 bytes, limit 5; " +
				"split the transaction, or use Pipelined, or raise WithLimits",
			tooLarge("put", "transaction", 7, 5),
		},
		{
			"tikvx: put: too large (key): 7 bytes, limit 5; " +
				"use a shorter key, or raise WithLimits and TiKV's storage.max-key-size",
			tooLarge("put", "key", 7, 5),
		},
		{"tikvx: get: too large (key): 65536 bytes, limit 65535; use a shorter key", tooLarge("get", "key", 65536, 65535)},
		{
			"tikvx: commit: unavailable; outcome unknown; call ResolveOutcome before a retry",
			&Error{Code: ErrUnavailable, Op: "commit", primary: []byte("k")},
		},
		{"tikvx: get: client closed", newError("get", ErrClosed, "", "")},
		{
			"tikvx: update: write conflict; ran 3 times",
			&Error{Code: ErrConflict, Op: "update", Outcome: Aborted, Runs: 3},
		},
		{
			"tikvx: raw put: rejected: ttl is not enabled",
			&Error{Code: ErrRejected, Op: "raw put", Outcome: NotApplied, Text: "ttl is not enabled"},
		},
		{
			"tikvx: commit: internal error: failed without saying why; report this as a bug of tikvx",
			opError(t.Context(), "commit", Aborted, nil, &sm.Failure{}),
		},
		{
			"tikvx: get: protocol violation: no value; check the servers' versions, and report this error",
			newError("get", ErrProtocol, "", "no value"),
		},
		{"tikvx: scan: invalid code", &Error{Op: "scan", Outcome: Aborted}},
		{"tikvx: commit: transaction has ended; outcome unknown", &Error{Code: ErrFinished, Op: "commit"}},
		{
			"tikvx: get: unavailable; 1 failed attempt: store 9 no cause",
			&Error{Code: ErrUnavailable, Op: "get", Outcome: Aborted, Attempts: 1, Last: []FailedAttempt{{Store: 9}}},
		},
	} {
		require.Equal(t, tt.want, tt.err.Error())
	}
}

func TestFaultsAndCausesHaveTexts(t *testing.T) {
	for f := range ports.FaultKinds {
		require.NotEmpty(t, ports.FaultKind(f).Text(), "fault %d", f)
	}
	require.Equal(t, "unknown region error", ports.FaultKind(250).Text())
	seen := map[string]bool{}
	for c := ports.CauseNone; c <= ports.CauseHung; c++ {
		seen[c.Text()] = true
	}
	require.Len(t, seen, int(ports.CauseHung)+1)
	require.Equal(t, "unknown cause", ports.CauseKind(250).Text())
}

func TestOutcomeOfUnwrapsErrors(t *testing.T) {
	aborted := &Error{Code: ErrConflict, Outcome: Aborted}
	unknown := &Error{Code: ErrUnavailable, Outcome: Unknown}
	committed := &Error{Code: ErrFinished, Outcome: Committed}
	foreign := errors.New("not enough money")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(unknown)
	cancelled := driverError(ctx, "get", Aborted, ctx.Err())
	for _, tt := range []struct {
		err   error
		want  Outcome
		retry bool
	}{
		{nil, Committed, false},
		{aborted, Aborted, true},
		{unknown, Unknown, false},
		{committed, Committed, false},
		{foreign, Aborted, false},
		{ErrNotFound, Aborted, false},
		{fmt.Errorf("wrapped: %w", unknown), Unknown, false},
		{fmt.Errorf("wrapped: %w", aborted), Aborted, true},
		{errors.Join(foreign, aborted), Aborted, true},
		{errors.Join(aborted, unknown), Unknown, false},
		{errors.Join(aborted, committed), Unknown, false},
		{errors.Join(foreign, committed), Unknown, false},
		{nilWrapper{}, Aborted, false},
		{errorList{}, Aborted, false},
		{errorList{nil}, Aborted, false},
		{errorList{nil, unknown}, Unknown, false},
		{errorList{nil, aborted}, Aborted, true},
		{linkedErrors{unknown, foreign}, Unknown, false},
		{linkedErrors{foreign, unknown}, Unknown, false},
		{linkedErrors{aborted, fmt.Errorf("wrapped: %w", unknown), aborted}, Unknown, false},
		{fmt.Errorf("wrapped: %w", linkedErrors{aborted, linkedErrors{foreign, unknown}}), Unknown, false},
		{linkedErrors{aborted, foreign}, Aborted, true},
		{linkedErrors{cancelled, foreign}, Aborted, false},
		{linkedErrors{&Error{Code: ErrThrottled, Outcome: Aborted, Err: withoutCodes(unknown)}}, Aborted, true},
		{attemptErrors{unknown, context.DeadlineExceeded}, Unknown, false},
		{attemptErrors{aborted, unknown, aborted}, Unknown, false},
		{attemptErrors{aborted, committed, aborted}, Unknown, false},
		{attemptErrors{aborted, context.DeadlineExceeded}, Aborted, true},
	} {
		require.Equal(t, tt.want, OutcomeOf(tt.err), "%v", tt.err)
		require.Equal(t, tt.retry, Retryable(tt.err), "%v", tt.err)
	}
	require.True(t, aborted.Retryable())
	require.False(t, unknown.Retryable())
}

// nilWrapper is an error whose Unwrap returns nil.
type nilWrapper struct{}

func (nilWrapper) Error() string { return "hollow" }
func (nilWrapper) Unwrap() error { return nil }

// errorList is a joined error that may be empty or contain nil, unlike the result of errors.Join.
type errorList []error

func (errorList) Error() string     { return "list" }
func (l errorList) Unwrap() []error { return l }

// linkedErrors matches its first error and unwraps to the others, like the chain of go-multierror.
type linkedErrors []error

func (linkedErrors) Error() string          { return "list" }
func (l linkedErrors) Is(target error) bool { return errors.Is(l[0], target) }
func (l linkedErrors) As(target any) bool   { return errors.As(l[0], target) }

func (l linkedErrors) Unwrap() error {
	if len(l) == 1 {
		return nil
	}
	return l[1:]
}

// attemptErrors matches all of its errors and unwraps to the last, like the error of retry-go.
type attemptErrors []error

func (attemptErrors) Error() string            { return "attempts" }
func (a attemptErrors) Is(target error) bool   { return errors.Is(errorList(a), target) }
func (a attemptErrors) As(target any) bool     { return errors.As(errorList(a), target) }
func (a attemptErrors) Unwrap() error          { return a[len(a)-1] }
func (a attemptErrors) WrappedErrors() []error { return a }

func TestEncodingsOfAnErrorHaveNoKeys(t *testing.T) {
	withSecret := func(s string) *Error {
		secret := []byte(s)
		e := Error{
			Code: ErrConflict, Op: "commit", Key: secret, Range: &KeyRange{Start: secret}, Value: secret, primary: secret,
			WaitChain: []Wait{{Key: secret, Tag: secret}}, Keys: []KeyOutcome{{Key: secret}},
		}
		outer := e
		outer.Err = &e
		return &outer
	}
	encode := func(e *Error) (all []string) {
		for _, v := range []any{e, *e, struct{ Failure Error }{*e}, []error{e}} {
			encoded, err := json.Marshal(v)
			require.NoError(t, err)
			all = append(all, string(encoded), fmt.Sprintf("%v %+v %#v %s", v, v, v, v))
		}
		return all
	}
	require.Equal(t, encode(withSecret("alice")), encode(withSecret("bob")))

	var log strings.Builder
	slog.New(slog.NewJSONHandler(&log, nil)).Error("failed", "error", withSecret("alice"))
	require.Contains(t, log.String(), `"error":"tikvx: commit: write conflict`)
}
