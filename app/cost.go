package app

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/app/drive"
)

// Cost is the total time and traffic of one or more calls ([Expense] covers a single request). Requests can run
// concurrently, so their times may add up to more than Elapsed.
type Cost struct {
	// Elapsed is the time from the call to its return.
	Elapsed time.Duration
	// Queued is the time that requests waited in the stores, for a thread or for another transaction's lock. Store is the
	// time that the stores spent processing them, and Network is the rest of their latency. TiKV reports no times for
	// scans and raw keys, so their whole latency counts as Network.
	Queued, Network, Store time.Duration
	// Paused is the time that calls spent in backoff, or waiting for another transaction of the same client or for
	// resource group tokens.
	Paused time.Duration
	// Pauses breaks Paused down by cause.
	Pauses Pauses
	// Requests counts the requests sent to stores. Retries counts those that failed because their region or store could
	// not serve them.
	Requests, Retries int
	// Locks counts how often another transaction's lock blocked a request. Resolved counts how often that transaction had
	// finished, so that the lock was resolved.
	Locks, Resolved int
	// Replicas counts the region peers that received requests. It exceeds the number of regions if requests had to fall
	// back to other peers.
	Replicas int
	// Sent and Received are the bytes of requests and replies.
	Sent, Received int64
	// OtherZone is the part of Sent and Received that crossed zones, which cloud providers charge for; see [WithZone].
	OtherZone int64
	// RequestUnits is the amount charged to the resource group, or 0 without a group.
	RequestUnits float64
}

// Pauses breaks down the time that calls waited, by cause.
type Pauses = drive.Pauses

// Add adds o to c.
func (c *Cost) Add(o Cost) {
	c.Elapsed += o.Elapsed
	c.Queued += o.Queued
	c.Network += o.Network
	c.Store += o.Store
	c.Paused += o.Paused
	c.Pauses.Add(&o.Pauses)
	c.Requests += o.Requests
	c.Retries += o.Retries
	c.Locks += o.Locks
	c.Resolved += o.Resolved
	c.Replicas += o.Replicas
	c.Sent += o.Sent
	c.Received += o.Received
	c.OtherZone += o.OtherZone
	c.RequestUnits += o.RequestUnits
}

// minus returns c without part, which must be included in c.
func (c Cost) minus(part *Cost) Cost {
	return Cost{
		Elapsed: max(c.Elapsed-part.Elapsed, 0), Queued: c.Queued - part.Queued, Network: c.Network - part.Network,
		Store: c.Store - part.Store, Paused: c.Paused - part.Paused, Requests: c.Requests - part.Requests,
		Retries: c.Retries - part.Retries, Locks: c.Locks - part.Locks, Sent: c.Sent - part.Sent,
		Received: c.Received - part.Received, OtherZone: c.OtherZone - part.OtherZone,
		RequestUnits: max(c.RequestUnits-part.RequestUnits, 0),
		Pauses:       c.Pauses.Less(&part.Pauses), Resolved: c.Resolved - part.Resolved, Replicas: c.Replicas - part.Replicas,
	}
}

// costOf converts the driver's measurements to a Cost.
func costOf(s drive.Spending) Cost {
	return Cost{
		Queued: s.Queued, Network: s.Network, Store: s.Served, Paused: s.Paused, Requests: s.Requests, Retries: s.Retries,
		Locks: s.Locks, Sent: s.Sent, Received: s.Received, OtherZone: s.OtherZone,
		RequestUnits: s.Units, Pauses: s.Pauses, Resolved: s.Resolved, Replicas: s.Replicas,
	}
}

// ReportCost adds the cost of each call of a transaction, view or job to *to when the call returns. This includes
// nested calls that use the call's context, and the begin and commit of [Client.Update]. Concurrent calls must not
// share a Cost.
func ReportCost(to *Cost) RequestOption { return reportCost{to} }

type reportCost struct{ to *Cost }

func (o reportCost) applyTxn(t *Txn)               { o.add(&t.snapshot.options.cost) }
func (o reportCost) applySnapshot(s *readSettings) { o.add(&s.cost) }
func (o reportCost) applyRaw(s *rawSettings)       { o.add(&s.cost) }
func (o reportCost) applyRange(s *rangeSettings)   { o.add(&s.cost) }

// costTargets lists the Costs that were passed to ReportCost. It is immutable, so settings can share it.
type costTargets struct{ list []*Cost }

// add replaces *to with a list that also contains the option's target.
func (o reportCost) add(to **costTargets) {
	var list []*Cost
	if *to != nil {
		list = (*to).list
	}
	if o.to != nil && !slices.Contains(list, o.to) {
		*to = &costTargets{append(slices.Clip(list), o.to)}
	}
}

// txnCostTargets returns the ReportCost targets in a transaction's options and the client's defaults, or nil.
func (c *Client) txnCostTargets(opts []TxnOption) (to *costTargets) {
	for _, list := range [][]TxnOption{c.settings.txnDefaults, opts} {
		for _, o := range list {
			if r, ok := o.(reportCost); ok {
				r.add(&to)
			}
		}
	}
	return to
}

// snapshotCostTargets returns the ReportCost targets in a snapshot's options, or nil.
func snapshotCostTargets(opts []SnapshotOption) (to *costTargets) {
	for _, o := range opts {
		if r, ok := o.(reportCost); ok {
			r.add(&to)
		}
	}
	return to
}
