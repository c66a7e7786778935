package app

import (
	"context"

	"github.com/tikvx/tikvx/core/limit"
)

// ResourceGroup names the resource group that pays for requests; see [WithResourceGroup]. The name "" is none. The
// default is that of the client.
func ResourceGroup(name string) RequestOption { return resourceGroup(name) }

type resourceGroup string

func (o resourceGroup) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o resourceGroup) applySnapshot(s *readSettings) { s.attributes.ResourceGroup = string(o) }
func (o resourceGroup) applyRaw(s *rawSettings)       { s.options.Attributes.ResourceGroup = string(o) }
func (o resourceGroup) applyRange(s *rangeSettings)   { s.attributes.ResourceGroup = string(o) }

// Unlimited lets requests go on without tokens of their resource group, which pays for them all the same: other calls
// of the group then wait longer. It is for background work of the application that must not be late.
func Unlimited() RequestOption { return unlimitedOption{} }

type unlimitedOption struct{}

func (o unlimitedOption) applyTxn(t *Txn)             { o.applySnapshot(&t.snapshot.options) }
func (unlimitedOption) applySnapshot(s *readSettings) { s.attributes.Unlimited = true }
func (unlimitedOption) applyRaw(s *rawSettings)       { s.options.Attributes.Unlimited = true }
func (unlimitedOption) applyRange(s *rangeSettings)   { s.attributes.Unlimited = true }

// WithResourceGroup names the resource group of all requests for which [ResourceGroup] names no other. The
// default is none.
//
// PD divides the quota of a group among its clients. A request waits, in the order of the calls, until the group has
// the request units that it needs; what it turns out to cost more, the next ones wait for. If the units will not be
// there before the deadline, the call is [ErrThrottled] at once; it is [ErrRejected] if PD knows no such group. While
// PD does not answer, units go on to come at the last known rate. TiKV schedules requests by the priority of their
// group. A client gives its share back when it is closed, or has not used the group for some seconds. It notices
// changes of the group, and of the costs in PD's configuration, within ten seconds.
//
// What ends transactions, and what keeps their locks alive, waits for nothing, since other transactions wait for it.
// The group pays for it.
func WithResourceGroup(name string) ClientOption { return withResourceGroup(name) }

type withResourceGroup string

func (o withResourceGroup) applyClient(s *clientSettings) { s.attributes.ResourceGroup = string(o) }

// releaseShares tells PD that the client needs no more tokens of its resource groups. If that fails, PD keeps the
// client's shares for ten minutes.
func (c *Client) releaseShares(ctx context.Context) {
	if !c.driver.CanWait() {
		return
	}
	o := poolsOf(c).shares.Op()
	o.Machine = limit.Release{}
	if _, ends := ctx.Deadline(); ends {
		o.Machine.Deadline = c.deadline(ctx)
	}
	_ = o.Run(ctx) // the driver's Close reports why it runs nothing
	o.Release()
}
