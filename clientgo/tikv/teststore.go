package tikv

import (
	"errors"

	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/connect"
)

// TestCluster is a cluster in this process, such as that of package testutils.
type TestCluster interface {
	// Open returns a new client of the cluster.
	Open() (*tikvx.Client, error)
}

// NewTestTiKVStore returns a store on a simulated cluster. client and pdClient come from testutils.NewMockTiKV.
//
// The other parameters must be zero. client-go's hijack functions wrap its inner clients: inject faults with package
// simtest instead. Local latches, which would change the errors of conflicts, do not exist.
func NewTestTiKVStore(
	client, pdClient TestCluster, clientHijack, pdClientHijack *struct{}, localLatches uint,
) (*KVStore, error) {
	if client == nil || clientHijack != nil || pdClientHijack != nil || localLatches != 0 {
		return nil, errors.New("NewTestTiKVStore takes a client from testutils.NewMockTiKV, and no hijacks or latches")
	}
	db, err := client.Open()
	if err != nil {
		return nil, err
	}
	return &KVStore{client: connect.Wrap(db), mock: true}, nil
}
