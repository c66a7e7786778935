package guide

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/tikvx/tikvx"
)

// connect opens a client for a URL such as tikv://pd1:2379,pd2:2379?keyspace=shop&ca=ca.pem.
func connect(ctx context.Context, url string) (*tikvx.Client, error) {
	endpoints, opts, err := tikvx.ParseURL(url)
	if err != nil {
		return nil, err
	}
	return tikvx.Open(ctx, endpoints, append(opts, tikvx.WithLogger(slog.Default()))...)
}

// ready returns the handler of a readiness probe.
func ready(db *tikvx.Client) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		if db.Ping(ctx) != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}
}

// shutdown finishes the HTTP requests in flight, and then closes the client. ctx may already be cancelled.
func shutdown(ctx context.Context, server *http.Server, db *tikvx.Client) error {
	serverCtx, cancelServer := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancelServer()
	err := server.Shutdown(serverCtx)

	closeCtx, cancelClose := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancelClose()
	return errors.Join(err, db.Close(closeCtx))
}
