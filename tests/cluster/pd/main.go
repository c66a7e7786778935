// Command pd runs the PD of this module, which is older than version 9.0, with one more method: GetGCState, which
// answers that garbage was never collected. Without that method each read waits for PD's older safe point, which no
// client of today's PD does. Benchmarks use this program; everything else uses PD's own.
package main

import (
	"context"
	"flag"
	stdlog "log"
	"slices"
	_ "unsafe" // for go:linkname

	"github.com/pingcap/log"
	_ "github.com/tikv/pd/pkg/mcs/resourcemanager/server/install"
	_ "github.com/tikv/pd/pkg/mcs/tso/server/install"
	"github.com/tikv/pd/pkg/schedule/schedulers"
	"github.com/tikv/pd/pkg/utils/logutil"
	"github.com/tikv/pd/server"
	"github.com/tikv/pd/server/api"
	"github.com/tikv/pd/server/config"
	"google.golang.org/grpc"
)

// service is the description from which PD registers its gRPC methods.
//
//go:linkname service github.com/pingcap/kvproto/pkg/pdpb._PD_serviceDesc
var service grpc.ServiceDesc

func main() {
	cfg := config.NewConfig()
	flag.StringVar(&cfg.Name, "name", "", "name of the member")
	flag.StringVar(&cfg.DataDir, "data-dir", "", "directory for data")
	flag.StringVar(&cfg.ClientUrls, "client-urls", "", "URL to serve clients on")
	flag.StringVar(&cfg.AdvertiseClientUrls, "advertise-client-urls", "", "URL that clients are told")
	flag.StringVar(&cfg.PeerUrls, "peer-urls", "", "URL to serve other members on")
	flag.StringVar(&cfg.Log.File.Filename, "log-file", "", "file for the log")
	flag.Parse()
	addGCState()
	if err := start(cfg); err != nil {
		stdlog.Fatal("start PD: ", err)
	}
	select {}
}

// addGCState answers GetGCState with the handler of GetGCSafePoint. The messages of both methods begin with the same
// header, and a safe point of 0 is not encoded, so that the answer is an empty GC state.
func addGCState() {
	i := slices.IndexFunc(service.Methods, func(m grpc.MethodDesc) bool { return m.MethodName == "GetGCSafePoint" })
	method := service.Methods[i]
	method.MethodName = "GetGCState"
	service.Methods = append(service.Methods, method)
}

func start(cfg *config.Config) error {
	schedulers.Register()
	if err := cfg.Adjust(nil, false); err != nil {
		return err
	}
	if err := logutil.SetupLogger(cfg.Log, &cfg.Logger, &cfg.LogProps, false); err != nil {
		return err
	}
	log.ReplaceGlobals(cfg.Logger, cfg.LogProps)
	pd, err := server.CreateServer(context.Background(), cfg, nil, api.NewHandler)
	if err != nil {
		return err
	}
	return pd.Run()
}
