// Package search connects the layers that are built on the client's calls, leases, tables and client-go's API, to the
// search of package simtest. It could otherwise not tell their calls and timestamps from those of the application.
package search

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Hooks receives the events of these layers.
type Hooks interface {
	// AwaitStep blocks until the caller may take the named step. Call it during the caller's turn, before an action that
	// other tasks can observe but that is no call of the client.
	AwaitStep(name string)
	// BeginOperation blocks until the caller may take the named step. Its calls until end belong to that step, and their
	// timestamps do not reach the application.
	BeginOperation(ctx context.Context, name string) (end func())
	// ContinueOperation is BeginOperation for a caller that has already begun its step.
	ContinueOperation() (end func())
	// HideTimestamps reports that the caller's timestamps until end serve only the transaction with the given start
	// timestamp, or with 0 a new one.
	HideTimestamps(start ports.Timestamp) (end func())
	// OnFinish reports the end of such a transaction. It is called on any goroutine.
	OnFinish(start ports.Timestamp)
	// OnTimestampUse reports that the application may depend on timestamps. It is called on any goroutine.
	OnTimestampUse(feature string)
	// HideClockInSetUp reports that the caller's uses of the clock until end do not count, if it is the test's own
	// goroutine and the search has not begun. The caller must run no code of the application until then.
	HideClockInSetUp() (end func())

	// OnLease reports a new lease, which ends with ctx, or by the margin before it expires. Its goroutines call the
	// result before they act, and block in it while the search pauses them.
	OnLease(ctx context.Context, expires func() ports.Timestamp, margin time.Duration) (awaitResumption func())
	// OnLeaseWait reports that the caller has found a lease held, and polls until it is free.
	OnLeaseWait()
	// OnLeaseRecord reports a lease record that is about to be written, and the timestamps in it.
	OnLeaseRecord(record []byte, token, expires ports.Timestamp)
	// OnLeaseUse reports that the caller has acquired a lease, releases it, or fences a transaction with it.
	OnLeaseUse(token ports.Timestamp)
	// OnFence reports that one bound on the commit timestamp of the caller's Update or Commit is the fence of a lease.
	OnFence()
	// JitterSeed returns ts, or 0 if waits must not depend on timestamps. It is called on any goroutine.
	JitterSeed(ts ports.Timestamp) ports.Timestamp
}

// None returns the hooks of a client outside a search.
func None() Hooks { return none{} }

type none struct{}

func (none) BeginOperation(context.Context, string) func() { return func() {} }
func (none) ContinueOperation() func()                     { return func() {} }
func (none) HideTimestamps(ports.Timestamp) func()         { return func() {} }
func (none) HideClockInSetUp() func()                      { return func() {} }
func (none) OnFinish(ports.Timestamp)                      {}
func (none) OnTimestampUse(string)                         {}
func (none) OnLeaseRecord(_ []byte, _, _ ports.Timestamp)  {}
func (none) OnLeaseUse(ports.Timestamp)                    {}
func (none) OnLeaseWait()                                  {}
func (none) AwaitStep(string)                              {}
func (none) OnFence()                                      {}
func (none) JitterSeed(ts ports.Timestamp) ports.Timestamp { return ts }

func (none) OnLease(context.Context, func() ports.Timestamp, time.Duration) func() { return func() {} }
