package txn

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestKeyErrorsMapToFailureCodes(t *testing.T) {
	want := map[ports.KeyErrorKind]sm.FailureCode{
		ports.KeyErrorNone: sm.FailProtocol, ports.KeyErrorOther: sm.FailRejected, ports.KeyLocked: sm.FailProtocol,
		ports.KeyWriteConflict: sm.FailConflict, ports.KeyAlreadyExists: sm.FailKeyExists,
		ports.KeyRetryable: sm.FailTxnAborted, ports.KeyAbort: sm.FailRejected, ports.KeyDeadlock: sm.FailDeadlock,
		ports.KeyCommitTSExpired: sm.FailProtocol, ports.KeyTxnNotFound: sm.FailProtocol,
		ports.KeyCommitTSTooLarge: sm.FailProtocol, ports.KeyAssertionFailed: sm.FailAssertion,
		ports.KeyPrimaryMismatch: sm.FailProtocol, ports.KeyTxnLockNotFound: sm.FailTxnAborted,
		ports.KeyUpgradeInFlight: sm.FailProtocol, ports.KeySecondUpgrader: sm.FailDeadlock,
		ports.KeySharedLockLost: sm.FailTxnAborted, ports.KeySharedLockLost + 1: sm.FailProtocol,
	}
	for kind, code := range want {
		key := []byte("k")
		e := &ports.KeyError{Kind: kind, Key: key}
		f := failureOf(e)
		require.Equal(t, code, f.Code, kind)
		key[0] = 'x' // the transport reuses the reply's memory
		require.Equal(t, "k", string(f.KeyError.Key))
		require.NotContains(t, f.Text, "k is")
	}
	f := failureOf(&ports.KeyError{Kind: ports.KeyWriteConflict, Reason: ports.ConflictSelfRolledBack})
	require.Equal(t, sm.FailTxnAborted, f.Code)
}
