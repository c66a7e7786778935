// Command raft runs one store of a cluster with real Raft. It uses a version of TiDB's unistore that still had its Raft
// store. That version's own server listens on all interfaces, whereas this command listens only on the given address.
package main

import (
	"flag"
	"log"
	"time"

	"github.com/ngaut/unistore/config"
	"github.com/ngaut/unistore/server"
	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/tidb/store/mockstore/unistore/pd"
	"google.golang.org/grpc"

	"github.com/tikvx/tikvx/tests/cluster/storeserver"
)

func main() {
	pdAddress := flag.String("pd", "127.0.0.1:2379", "PD address")
	address := flag.String("addr", "127.0.0.1:20160", "address to serve on")
	dataDir := flag.String("data-dir", "", "directory for data, must exist")
	tick := flag.Duration("tick", time.Second, "Raft's base tick; an election takes ten to twenty of them")
	flag.Parse()

	conf := config.DefaultConf
	conf.Server.PDAddr = *pdAddress
	conf.Server.StoreAddr = *address
	conf.Engine.DBPath = *dataDir
	conf.RaftStore.RaftBaseTickInterval = tick.String()
	conf.RaftStore.RaftStoreMaxLeaderLease = (*tick * 9).String()

	pdClient, err := pd.NewClient([]string{*pdAddress}, "")
	if err != nil {
		log.Fatal("reach PD: ", err)
	}
	store, err := server.New(&conf, pdClient)
	if err != nil {
		log.Fatal("start store: ", err)
	}
	storeserver.Serve(*address, checkedAppends{store},
		func(rpc *grpc.Server) { deadlock.RegisterDeadlockServer(rpc, store) })
}
