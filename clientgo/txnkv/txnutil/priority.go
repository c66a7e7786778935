// Package txnutil has the request priorities of client-go's API.
package txnutil

import "github.com/pingcap/kvproto/pkg/kvrpcpb"

// Priority is the priority with which a store schedules a request.
type Priority kvrpcpb.CommandPri

// The priorities.
const (
	PriorityNormal = Priority(kvrpcpb.CommandPri_Normal)
	PriorityLow    = Priority(kvrpcpb.CommandPri_Low)
	PriorityHigh   = Priority(kvrpcpb.CommandPri_High)
)
