package serve_test

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/stretchr/testify/require"
	grpclib "google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
)

// PD's master branch denies most reads through its meta storage API, and PD 8.5 none.
func TestMetaStorageOfMasterServesFewPrefixes(t *testing.T) {
	c, _ := start(t, sim.Config{})
	conn, err := grpclib.NewClient(c.PD(), grpclib.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	get := func(master bool, key, end string) codes.Code {
		c.Do(func(w *sim.World) { w.SetGCStates(master) })
		req := &meta_storagepb.GetRequest{Key: []byte(key), RangeEnd: []byte(end)}
		_, err := meta_storagepb.NewMetaStorageClient(conn).Get(t.Context(), req)
		return status.Code(err)
	}
	for _, read := range []struct {
		key, end string
		onMaster codes.Code
	}{
		{"resource_group/controller", "", codes.OK},
		{"/ms/", "/ms0", codes.OK},
		{"/ms/", "/ms1", codes.PermissionDenied},
		{"/ms/", "\x00", codes.PermissionDenied},
		{"/tidb/server/info/", "/tidb/server/info0", codes.PermissionDenied},
		{"/tidb/store/gcworker/saved_safe_point", "", codes.PermissionDenied},
	} {
		require.Equal(t, read.onMaster, get(true, read.key, read.end), "%q", read.key+" to "+read.end)
		require.Equal(t, codes.OK, get(false, read.key, read.end), "%q", read.key+" to "+read.end)
	}
}

func TestGCFindsTiDBOnEitherPD(t *testing.T) {
	for _, noGCStates := range []bool{false, true} {
		c, _ := start(t, sim.Config{NoGCStates: noGCStates})
		db, err := tikvx.Open(t.Context(), []string{c.PD()})
		require.NoError(t, err)
		_, err = db.Admin().GC(t.Context(), time.Hour, tikvx.DryRun())
		require.NoError(t, err)

		c.Do(func(w *sim.World) { w.RegisterTiDB(true) })
		_, err = db.Admin().GC(t.Context(), time.Hour, tikvx.DryRun())
		require.ErrorIs(t, err, tikvx.ErrBlocked)
		require.ErrorContains(t, err, "a TiDB collects")
		require.NoError(t, db.Close(t.Context()))
	}
}
