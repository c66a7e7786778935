package route

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestAnswerToAnOfferDecidesTheCall(t *testing.T) {
	b := callIn(callAdmitting)
	call := &b.m.(*parent).call
	offer := b.out.List[0].Ask.Value.(*sm.Offer)
	require.Equal(t, &sm.Offer{To: call.endpoint, Region: 2, Key: []byte("k")}, offer)
	b.feed((&sm.Admission{Tag: []byte("tag")}).Event(b.lastToken()))
	require.True(t, call.Sending())
	require.Equal(t, "tag", string(call.Header().ResourceGroupTag))

	refusal := &sm.Admission{Err: errors.New("no")}
	b = callIn(callAdmitting)
	call = &b.m.(*parent).call
	b.feed(refusal.Event(b.lastToken()))
	require.Equal(t, sm.Failure{Code: sm.FailRefused, Refusal: refusal}, call.Result().Failure)
	require.Zero(t, call.attempts)
	require.False(t, call.MayBeApplied())

	b = callIn(callAdmitting)
	call = &b.m.(*parent).call
	b.feed(ports.Event{Kind: ports.EventTell, Tok: b.lastToken(), Cause: ports.Cause{Kind: ports.CauseTimeout}})
	require.Equal(t, sm.Failure{Code: sm.FailDeadline, Wait: sm.Wait{PD: sm.WaitAdmission}}, call.Result().Failure)
}

func TestOnlyRequestsWhoseRefusalIsHarmlessAreOffered(t *testing.T) {
	env := &sm.Env{Admits: true}
	for _, verb := range []ports.Verb{ports.VerbGet, ports.VerbPrewrite, ports.VerbFlush, ports.VerbRawPut} {
		require.True(t, (&Call{spec: Spec{Verb: verb}}).needsAdmission(env), verb.Command().Name)
		require.False(t, (&Call{spec: Spec{Verb: verb}}).needsAdmission(&sm.Env{}))
		require.False(t, (&Call{spec: Spec{Verb: verb}, attempts: 1}).needsAdmission(env))
		require.False(t, (&Call{spec: Spec{Verb: verb, Background: true}}).needsAdmission(env))
	}
	for _, verb := range []ports.Verb{
		ports.VerbCommit, ports.VerbBatchRollback, ports.VerbPessimisticRollback, ports.VerbTxnHeartBeat,
		ports.VerbResolveLock, ports.VerbCheckTxnStatus, ports.VerbCheckSecondaryLocks, ports.VerbFlashbackToVersion,
	} {
		require.False(t, (&Call{spec: Spec{Verb: verb}}).needsAdmission(env), verb.Command().Name)
	}
}
