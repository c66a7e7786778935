package tikv

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/connect"
)

// TestCluster is a cluster in this process, such as that of package testutils.
type TestCluster interface {
	// Open returns a new client of the cluster.
	Open() (*tikvx.Client, error)
}

// safePointRecorder is a [TestCluster] whose GC only records the safe point, as that of client-go's mock store does.
type safePointRecorder interface {
	UpdateGCSafePoint(ctx context.Context, safePoint uint64) (uint64, error)
}

// NewTestTiKVStore returns a store on a simulated cluster. client and pdClient come from testutils.NewMockTiKV.
//
// The other parameters must be zero. In client-go the hijack functions wrap its internal clients, which this module
// lacks; inject faults with package simtest instead. This module also has no local latches, which would change the
// errors that conflicts return.
func NewTestTiKVStore(
	client, pdClient TestCluster, clientHijack, pdClientHijack *struct{}, localLatches uint,
) (*KVStore, error) {
	if client == nil || clientHijack != nil || pdClientHijack != nil || localLatches != 0 {
		return nil, errors.New("NewTestTiKVStore takes a client from testutils.NewMockTiKV, and no hijacks or latches: " +
			"pass nil for both hijack functions, and 0 for the latches")
	}
	db, err := client.Open()
	if err != nil {
		return nil, err
	}
	return &KVStore{client: connect.Wrap(db), mock: client}, nil
}
