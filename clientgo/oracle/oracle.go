// Package oracle has the timestamps of client-go's API.
package oracle

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// GlobalTxnScope is the only scope of timestamps that PD has.
const GlobalTxnScope = "global"

// Option is the parameter of a request for a timestamp. TxnScope is ignored: every timestamp is global.
type Option struct{ TxnScope string }

// Oracle provides PD's timestamps.
type Oracle interface {
	// GetTimestamp returns a timestamp that is greater than all earlier ones.
	GetTimestamp(ctx context.Context, opt *Option) (uint64, error)
	// GetLowResolutionTimestamp returns the newest timestamp that the client has seen, which is at most about two seconds
	// old while PD is available.
	GetLowResolutionTimestamp(ctx context.Context, opt *Option) (uint64, error)
	// GetStaleTimestamp returns the timestamp of the given number of seconds ago.
	GetStaleTimestamp(ctx context.Context, txnScope string, seconds uint64) (uint64, error)
}

// ComposeTS returns the timestamp with a physical part in milliseconds since 1970, and a logical part.
func ComposeTS(physical, logical int64) uint64 {
	return uint64(ports.ComposeTimestamp(physical, 0)) + uint64(logical)
}

// ExtractPhysical returns a timestamp's milliseconds since 1970.
func ExtractPhysical(ts uint64) int64 { return ports.Timestamp(ts).Physical() }

// ExtractLogical returns a timestamp's logical part.
func ExtractLogical(ts uint64) int64 { return int64(ts - ComposeTS(ExtractPhysical(ts), 0)) }

// GetPhysical returns the physical part of the timestamps at t.
func GetPhysical(t time.Time) int64 { return t.UnixMilli() }

// GetTimeFromTS returns the local time of a timestamp.
func GetTimeFromTS(ts uint64) time.Time { return time.UnixMilli(ExtractPhysical(ts)) }

// GoTimeToTS returns the first timestamp at t.
func GoTimeToTS(t time.Time) uint64 { return ComposeTS(GetPhysical(t), 0) }
