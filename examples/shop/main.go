// Shop is an HTTP service whose two replicas share a TiKV cluster and call each other. Its test runs both replicas,
// with this main function, in a simulated world.
//
//	tikvx serve &
//	go run ./examples/shop --pd=127.0.0.1:2379 --listen=127.0.0.1:8080 --peer=127.0.0.1:8081 &
//	go run ./examples/shop --pd=127.0.0.1:2379 --listen=127.0.0.1:8081 --peer=127.0.0.1:8080 &
//	curl -X POST 127.0.0.1:8080/orders/ada-1
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
)

// stopTimeout limits each of the two steps of a shutdown. Together they fit into the 30 s that Kubernetes allows.
const stopTimeout = 10 * time.Second

func main() {
	if err := serve(context.Background(), os.Args[1:]...); err != nil {
		log.Fatal(err)
	}
}

// serve runs one replica until ctx ends or a signal arrives.
func serve(ctx context.Context, args ...string) error {
	flags := flag.NewFlagSet("shop", flag.ExitOnError)
	pd := flags.String("pd", "127.0.0.1:2379", "PD endpoints, separated by commas")
	listen := flags.String("listen", "127.0.0.1:8080", "the address to serve")
	peer := flags.String("peer", "127.0.0.1:8081", "the address of the other replica")
	if err := flags.Parse(args); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()

	db, err := tikvx.Open(ctx, strings.Split(*pd, ","), tikvx.WithDefaultTimeout(3*time.Second))
	if err != nil {
		return err
	}
	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		if err := db.Close(closing); err != nil {
			log.Print(err)
		}
	}()

	s := &shop{db: db, peer: *peer, recalled: map[string]bool{}}
	server := &http.Server{Addr: *listen, Handler: s.routes(), ReadHeaderTimeout: time.Minute}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	draining, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	return errors.Join(server.Shutdown(draining), server.Close())
}
