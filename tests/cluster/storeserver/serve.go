// Package storeserver serves a stand-in store over gRPC on a single address, and adds TiKV behaviour that unistore
// lacks. It is a separate module because the two stand-in stores need different versions of the same libraries.
package storeserver

import (
	"log"
	"net"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

// Serve serves the store on address until SIGTERM or an interrupt. register, which may
// be nil, adds further services.
func Serve(address string, store tikvpb.TikvServer, register func(*grpc.Server), options ...grpc.ServerOption) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		log.Fatal("listen: ", err)
	}
	// Like TiKV, the server accepts keepalive pings at any rate.
	pings := keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}
	rpc := grpc.NewServer(append([]grpc.ServerOption{
		grpc.MaxRecvMsgSize(64 << 20), grpc.KeepaliveEnforcementPolicy(pings),
	}, options...)...)
	tikvpb.RegisterTikvServer(rpc, patchedStore{TikvServer: store, regions: new(sync.Map)})
	if register != nil {
		register(rpc)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, os.Interrupt)
	go func() {
		<-stop
		rpc.Stop()
	}()
	if err := rpc.Serve(listener); err != nil {
		log.Fatal("serve: ", err)
	}
}
