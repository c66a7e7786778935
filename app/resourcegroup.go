package app

import (
	"context"

	"github.com/tikvx/tikvx/core/limit"
)

// ResourceGroup sets the resource group that is charged for requests; see [WithResourceGroup]. The name "" selects no
// group. The default is the client's group.
func ResourceGroup(name string) RequestOption { return resourceGroup(name) }

type resourceGroup string

func (o resourceGroup) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o resourceGroup) applySnapshot(s *readSettings) { s.attributes.ResourceGroup = string(o) }
func (o resourceGroup) applyRaw(s *rawSettings)       { s.options.Attributes.ResourceGroup = string(o) }
func (o resourceGroup) applyRange(s *rangeSettings)   { s.attributes.ResourceGroup = string(o) }

// Unlimited exempts requests from waiting for their resource group's tokens; it affects neither a scan's [Limit] nor
// the size [Limits]. The group is still charged, so its other calls wait longer. Use it for background work that must
// not be delayed.
func Unlimited() RequestOption { return unlimitedOption{} }

type unlimitedOption struct{}

func (o unlimitedOption) applyTxn(t *Txn)             { o.applySnapshot(&t.snapshot.options) }
func (unlimitedOption) applySnapshot(s *readSettings) { s.attributes.Unlimited = true }
func (unlimitedOption) applyRaw(s *rawSettings)       { s.options.Attributes.Unlimited = true }
func (unlimitedOption) applyRange(s *rangeSettings)   { s.attributes.Unlimited = true }

// WithResourceGroup sets the client's default resource group, which [ResourceGroup] overrides. By default there is
// none.
//
// PD divides a group's quota among its clients. Requests wait, in call order, until the group has enough request units.
// If a request costs more than estimated, later requests wait for the difference. If the units will not be available
// before the deadline, the call fails at once with [ErrThrottled]. It fails with [ErrRejected] if PD has no such group.
// While PD is unresponsive, units accrue at the last known rate. TiKV schedules requests by their group's priority. A
// client returns its share when it is closed, or has not used the group for a few seconds. It picks up changes to the
// group, and to the costs in PD's configuration, within ten seconds.
//
// Requests that finish a transaction, and heartbeats, never wait for tokens, because other transactions wait for them.
// The group is still charged.
func WithResourceGroup(name string) ClientOption { return withResourceGroup(name) }

type withResourceGroup string

func (o withResourceGroup) applyClient(s *clientSettings) { s.attributes.ResourceGroup = string(o) }

// releaseShares returns the client's shares of its resource groups to PD. If that fails, PD keeps them for ten minutes.
func (c *Client) releaseShares(ctx context.Context) {
	if !c.driver.CanWait() {
		return
	}
	o := poolsOf(c).quotaReleases.Op()
	o.Machine = limit.Release{}
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		o.Machine.Deadline = c.deadline(ctx)
	}
	_ = o.Run(ctx) // the driver's Close reports the error
	o.Release()
}
