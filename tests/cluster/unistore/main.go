// Command unistore runs TiDB's single-store TiKV replacement as a standalone gRPC server. It serves transactional
// commands and does not persist its data.
package main

import (
	"context"
	"flag"
	"log"

	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/config"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/pd"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/server"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/tests/cluster/storeserver"
)

func main() {
	pdAddress := flag.String("pd", "127.0.0.1:2379", "PD address")
	address := flag.String("addr", "127.0.0.1:20160", "address to serve on")
	dataDir := flag.String("data-dir", "", "directory for data, must exist")
	regionSize := flag.Int64("region-size", 64<<20, "bytes from which a region is split")
	flag.Parse()

	conf := config.DefaultConf
	conf.Server.PDAddr = *pdAddress
	conf.Server.StoreAddr = *address
	conf.Server.RegionSize = *regionSize
	conf.Server.Raft = false
	conf.Engine.DBPath = *dataDir
	conf.Engine.VolatileMode = true

	pdClient, err := pd.NewClient([]string{*pdAddress}, "")
	if err != nil {
		log.Fatal("reach PD: ", err)
	}
	store, err := server.New(&conf, &splitReporter{Client: pdClient})
	if err != nil {
		log.Fatal("start store: ", err)
	}
	storeserver.Serve(*address, store, nil, grpc.UnaryInterceptor(recoverPanic))
}

// recoverPanic turns a panic in unistore into a gRPC error, so that the process keeps running.
func recoverPanic(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (reply any, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			log.Print("died of a request: ", cause)
			err = status.Errorf(codes.Internal, "died of it: %v", cause)
		}
	}()
	return handler(ctx, req)
}
