package app

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/internal/drive"
	"github.com/tikvx/tikvx/ports"
)

// abortFailure returns the failure of a transactional command that TiKV aborted with the given message.
func abortFailure(text string) sm.Failure {
	return sm.Failure{
		Code: sm.FailRejected, Text: "TiKV aborted the request",
		KeyError: &ports.KeyError{Kind: ports.KeyAbort, Text: text},
	}
}

// rejectionCases pairs error messages of TiKV and PD with the errors that the client must return.
func rejectionCases() []rejectionCase {
	raw := func(text string) sm.Failure {
		return sm.Failure{Code: sm.FailRejected, KeyError: &ports.KeyError{Kind: ports.KeyErrorOther, Text: text}}
	}
	region := func(kind ports.FaultKind, text string) sm.Failure {
		return sm.Failure{Code: sm.FailRejected, Fault: kind, Cause: ports.Cause{Text: text}}
	}
	return []rejectionCase{
		{
			"text", abortFailure("Error(Txn(Error(InvalidTxnTso { start_ts: TimeStamp(8), commit_ts: TimeStamp(7) })))"),
			ErrRejected, 0, 0, "rejected: Error(Txn(Error(InvalidTxnTso { start_ts: TimeStamp(8), commit_ts: TimeStamp(7) })))",
		},
		{
			"text with a key", abortFailure("Error(Txn(Error(Mvcc(Error(Committed { key: [107, 101, 121] })))))"), ErrRejected,
			0, 0, "rejected: Error(Txn(Error(Mvcc(Error(Committed { key: [?] })))))",
		},
		{
			"long key", abortFailure("Error(KeyTooLarge { size: 9225, limit: 8192 })"), ErrTooLarge,
			9225, 8192, "too large (key): in TiKV's encoding: 9225 bytes, limit 8192",
		},
		{
			"long raw key", raw("max key size exceeded, size: 8193, limit: 8192"), ErrTooLarge,
			8193, 8192, "too large (key): 8193 bytes, limit 8192",
		},
		{
			"large entry", region(ports.FaultRaftEntryTooLarge, "raft entry is too large, region 4, entry size 9000000"),
			ErrTooLarge, 9000000, 0, "too large (request): more than TiKV's raftstore.raft-entry-max-size: 9000000 bytes",
		},
		{
			"API version",
			abortFailure("Error(ApiVersionNotMatched { cmd: prewrite, storage_api_version: V2, req_api_version: V1 })"),
			ErrRejected, 0, 0, "rejected: the cluster has API version V2, the request is of version V1; " +
				"open the client with WithKeyspace",
		},
		{
			"API version of a raw command", raw("Api version in request does not match with TiKV storage, cmd: raw_get, " +
				"storage: V1ttl, request: V2"),
			ErrRejected, 0, 0, "rejected: the cluster has API version V1ttl, the request is of version V2; " +
				"WithKeyspace needs storage.api-version 2",
		},
		{
			"key mode", abortFailure(`Error(InvalidKeyMode { cmd: prewrite, storage_api_version: V2, key: "6B" })`), ErrRejected,
			0, 0, "rejected: the cluster has API version V2, where transactional keys must be in a keyspace" +
				"; open the client with WithKeyspace",
		},
		{
			"key mode of a raw command", raw("Key mode mismatched with the request mode, cmd: raw_put, storage: V2, key: 6B"),
			ErrRejected, 0, 0, "rejected: the cluster has API version V2, where raw keys must be in a keyspace" +
				"; open the client with WithKeyspace",
		},
		{
			"raw data", abortFailure("Error(Txn(Error(Mvcc(Error(Codec(KeyPadding))))))"), ErrRejected,
			0, 0, "rejected: the range holds data that no transaction wrote, as raw keys; " +
				"keep raw and transactional keys apart",
		},
		{
			"flashback", region(ports.FaultFlashbackInProgress, "region 4 is in the flashback progress with start_ts 40"),
			ErrRejected, 0, 0,
			"rejected: flashback-40 has closed the range: see ResumeFlashback, or CancelFlashback if its job is lost",
		},
		{
			"PD", sm.Failure{Code: sm.FailRejected, Cause: ports.Cause{Kind: ports.CauseRejected, Text: "PD is behind"}},
			ErrRejected, 0, 0, "rejected: PD is behind",
		},
	}
}

type rejectionCase struct {
	name        string
	failure     sm.Failure
	code        Code
	size, limit int
	want        string
}

func TestRejectionsIncludeTheServerMessage(t *testing.T) {
	for _, tt := range rejectionCases() {
		t.Run(tt.name, func(t *testing.T) {
			e := opError(t.Context(), "call", Aborted, nil, &tt.failure)
			require.Equal(t, "tikvx: call: "+tt.want, e.Error())
			require.Equal(t, tt.code, e.Code)
			require.Equal(t, []int{tt.size, tt.limit}, []int{e.Size, e.Limit})
			require.NotEmpty(t, e.Detail, "the server's own words")
			require.False(t, Retryable(e))
		})
	}
}

// Every failure code of core maps to an error code, with the right context error, outcome and result of Retryable.
func TestEveryFailureHasAnErrorCode(t *testing.T) {
	for code := sm.FailNone; int(code) < len(failureCodes); code++ {
		e := opError(t.Context(), "get", NotApplied, nil, &sm.Failure{Code: code})
		require.NotZero(t, e.Code, "failure code %d", code)
		require.ErrorIs(t, e, e.Code)
		require.Equal(t, code == sm.FailDeadline, errors.Is(e, context.DeadlineExceeded))
		require.Equal(t, code == sm.FailCancelled, errors.Is(e, context.Canceled))
		transient := code == sm.FailDeadline || code == sm.FailLost || code == sm.FailLocked || code == sm.FailLockTimeout ||
			code == sm.FailThrottled
		require.Equal(t, transient || txn.Retryable(&sm.Failure{Code: code}), Retryable(e), "failure code %d", code)
		require.Equal(t, NotApplied, OutcomeOf(e))
	}
}

func TestErrorListsTheLastAttempts(t *testing.T) {
	f := sm.Failure{Code: sm.FailDeadline, Fault: ports.FaultServerIsBusy,
		Cause: ports.Cause{Kind: ports.CauseConnection, Text: "refused"}}
	for i := range 6 {
		a := sm.Attempt{Store: ports.StoreID(i), Fault: ports.FaultNotLeader}
		if i%2 == 0 {
			a = sm.Attempt{Store: ports.StoreID(i), Cause: ports.CauseConnection}
		}
		f.History.Add(a)
	}
	e := opError(t.Context(), "commit", Unknown, nil, &f)
	require.Equal(t, 6, e.Attempts)
	require.Equal(t, ports.FaultServerIsBusy, e.Fault)
	require.Equal(t, ports.CauseConnection, e.Cause)
	require.Equal(t, "tikvx: commit: unavailable: deadline passed; 6 failed attempts: store 2 connection failed, "+
		"store 3 not leader, store 4 connection failed, store 5 not leader; last: refused; outcome unknown", e.Error())
}

func TestDriverErrorsGetTheirCodes(t *testing.T) {
	e := driverError(t.Context(), "get", NotApplied, drive.ErrClosed)
	require.ErrorIs(t, e, ErrClosed)

	bug := &drive.BrokenError{Machine: "read.Get(reading)", Panic: "index out of range"}
	e = driverError(t.Context(), "get", NotApplied, bug)
	require.ErrorIs(t, e, ErrInternal)
	require.ErrorIs(t, e, error(bug))
	require.Contains(t, e.Error(), "read.Get(reading)")

	other := errors.New("other")
	require.ErrorIs(t, driverError(t.Context(), "get", NotApplied, other), other)
}

func TestErrorsMatchTheContextError(t *testing.T) {
	why := errors.New("user went away")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(why)
	e := opError(ctx, "get", NotApplied, nil, &sm.Failure{Code: sm.FailCancelled})
	require.ErrorIs(t, e, ErrCancelled)
	require.ErrorIs(t, e, context.Canceled)
	require.ErrorIs(t, e, why)
	require.NotErrorIs(t, e, context.DeadlineExceeded)

	ctx, cancelLate := context.WithDeadline(t.Context(), time.Unix(0, 0))
	defer cancelLate()
	for _, e := range []*Error{
		opError(ctx, "get", NotApplied, nil, &sm.Failure{Code: sm.FailCancelled}),
		driverError(ctx, "get", NotApplied, ctx.Err()),
	} {
		require.ErrorIs(t, e, ErrUnavailable)
		require.ErrorIs(t, e, context.DeadlineExceeded)
		require.NotErrorIs(t, e, context.Canceled)
	}
}

func TestCoreOutcomesAreConverted(t *testing.T) {
	require.Equal(t, []Outcome{Unknown, Committed, Aborted, Unknown},
		[]Outcome{commitOutcome(txn.Unknown), commitOutcome(txn.Committed), commitOutcome(txn.Aborted), commitOutcome(9)})
	require.Equal(t, []Outcome{NotApplied, Applied, Unknown, Unknown},
		[]Outcome{rawOutcome(raw.NotApplied), rawOutcome(raw.Applied), rawOutcome(raw.Unknown), rawOutcome(9)})
	require.Equal(t, "unknown committed aborted invalid", strings.Join([]string{
		Unknown.String(), Committed.String(), Aborted.String(), Outcome(9).String()}, " "))
	require.Equal(t, "nothing to commit, two-phase, invalid",
		fmt.Sprintf("%v, %v, %v", NothingToCommit, TwoPhase, CommitMode(9)))
}
