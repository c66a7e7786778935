// Command likes is an HTTP service that counts the likes of posts.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"

	"github.com/tikvx/tikvx"
)

func main() {
	ctx := context.Background()
	db, err := tikvx.Open(ctx, []string{"127.0.0.1:2379"}) // PD's address
	if err != nil {
		log.Fatal(err)
	}
	err = http.ListenAndServe("127.0.0.1:8080", routes(db))
	log.Fatal(errors.Join(err, db.Close(ctx)))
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
