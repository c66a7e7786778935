package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
)

// routes returns the service's handler. A request that fails may have taken effect, and is safe to repeat.
func (s *shop) routes() http.Handler {
	mux := http.NewServeMux()
	for pattern, call := range map[string]func(ctx context.Context, name string) (string, error){
		"POST /orders/{name}":       s.orderAnywhere,
		"POST /peer/orders/{name}":  s.order,
		"GET /items/{name}":         s.status,
		"POST /recalls/{name}":      s.recall,
		"POST /peer/recalls/{name}": s.noteRecall,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			answer, err := call(r.Context(), r.PathValue("name"))
			if err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			fmt.Fprint(w, answer)
		})
	}
	return mux
}

// request sends a request without a body, and returns the body of a successful response.
func request(ctx context.Context, method, url string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return string(body), err
}
