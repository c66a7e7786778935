package convert

import (
	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/txnkv/txnutil"
	"github.com/tikv/client-go/v2/util"
)

// Attributes are the request settings that snapshots and transactions have in common.
type Attributes struct {
	Priority           txnutil.Priority
	ResourceGroup, Tag string
}

// Options returns the options for the attributes that are set. O is the option type of a snapshot or a transaction.
func Options[O any](a Attributes) (opts []O) {
	add := func(o any) { opts = append(opts, o.(O)) }
	switch a.Priority {
	case txnutil.PriorityLow:
		add(tikvx.LowPriority())
	case txnutil.PriorityHigh:
		add(tikvx.HighPriority())
	case txnutil.PriorityNormal:
	}
	if a.ResourceGroup != "" {
		// In client-go the name is only a label for the stores: the group need not exist, and no call waits for its quota.
		add(tikvx.ResourceGroup(a.ResourceGroup))
		add(tikvx.Unlimited())
	}
	if a.Tag != "" {
		add(tikvx.ResourceTag([]byte(a.Tag)))
	}
	return opts
}

// Source returns the option for a request source, or nil if the source has no type.
func Source(r *util.RequestSource) tikvx.ReadOption {
	if label := r.GetRequestSource(); label != util.SourceUnknown {
		return tikvx.RequestSource(label)
	}
	return nil
}
