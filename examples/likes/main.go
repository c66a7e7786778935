// Command likes is an HTTP service that counts the likes of posts.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os/signal"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	db, err := tikvx.Open(ctx, []string{"127.0.0.1:2379"}) // PD's address
	if err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:8080")
	if err != nil {
		log.Fatal(errors.Join(err, stopInTime(db.Close)))
	}
	fmt.Println("listening on", listener.Addr())
	server := &http.Server{Handler: routes(db)}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err = <-failed:
	case <-ctx.Done():
	}
	if err = errors.Join(err, stopInTime(server.Shutdown), stopInTime(db.Close)); err != nil {
		log.Fatal(err)
	}
}

// stopInTime gives one step of the shutdown 10 s. Kubernetes allows 30 s for all steps.
func stopInTime(stop func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return stop(ctx)
}

func routes(db *tikvx.Client) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /posts/{post}/likes/{user}", func(w http.ResponseWriter, r *http.Request) {
		total, err := like(r.Context(), db, r.PathValue("post"), r.PathValue("user"))
		switch {
		case err == nil:
			fmt.Fprintln(w, total)
		case tikvx.Retryable(err), tikvx.OutcomeOf(err) == tikvx.Unknown:
			http.Error(w, "try again", http.StatusServiceUnavailable)
		default:
			log.Print(err)
			http.Error(w, "internal error", http.StatusInternalServerError)
		}
	})
	return mux
}
