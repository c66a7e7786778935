// Package txnkv is the transactional client of client-go's API, on tikvx.
package txnkv

import (
	"context"
	"fmt"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/connect"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
	"github.com/tikv/client-go/v2/txnkv/txnutil"
)

// Types of the packages below this one.
type (
	KVTxn      = transaction.KVTxn
	KVSnapshot = txnsnapshot.KVSnapshot
	Scanner    = txnsnapshot.Scanner
	IsoLevel   = txnsnapshot.IsoLevel
	Priority   = txnutil.Priority
)

// Constants of the packages below this one.
const (
	SI             = txnsnapshot.SI
	RC             = txnsnapshot.RC
	RCCheckTS      = txnsnapshot.RCCheckTS
	PriorityNormal = txnutil.PriorityNormal
	PriorityLow    = txnutil.PriorityLow
	PriorityHigh   = txnutil.PriorityHigh
)

// Client is a client for transactional keys. Safe for concurrent use.
type Client struct{ *tikv.KVStore }

// ClientOpt is an option of [NewClient].
type ClientOpt func(*options)

type options struct {
	api      kvrpcpb.APIVersion
	keyspace string
}

// WithAPIVersion selects API v1, the default, or v2.
func WithAPIVersion(api kvrpcpb.APIVersion) ClientOpt { return func(o *options) { o.api = api } }

// WithKeyspace selects a keyspace. As in client-go, it applies only with API v2.
func WithKeyspace(name string) ClientOpt { return func(o *options) { o.keyspace = name } }

// NewClient connects to the cluster with these PD endpoints, with the settings of package config. While PD is
// unavailable, it retries for 100 seconds.
func NewClient(pdAddrs []string, opts ...ClientOpt) (*Client, error) {
	var o options
	for _, apply := range opts {
		apply(&o)
	}
	if o.api == kvrpcpb.APIVersion_V1TTL { // a cluster with V1TTL has only raw keys
		return nil, fmt.Errorf("unknown api version: %d", o.api)
	}
	db, err := connect.OpenTxn(pdAddrs, o.api, o.keyspace)
	if err != nil {
		return nil, err
	}
	return Wrap(db), nil
}

// Wrap returns a client that uses db, with its options and its limits. Closing the client closes db.
func Wrap(db *tikvx.Client) *Client { return &Client{KVStore: tikv.Wrap(db)} }

// Unwrap returns the tikvx client behind c. A program may use both clients side by side.
func Unwrap(c *Client) *tikvx.Client { return tikv.Unwrap(c.KVStore) }

// GetTimestamp returns the current timestamp.
func (c *Client) GetTimestamp(ctx context.Context) (uint64, error) {
	return c.GetOracle().GetTimestamp(ctx, nil)
}
