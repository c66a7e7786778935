package main

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
)

// throttleEvery is the number of requests of which a [throttlingProxy] rejects one.
const throttleEvery = 10

// throttlingProxy stands in front of an S3 service, and rejects some requests, with 503 and 429 in turn.
type throttlingProxy struct {
	*httptest.Server
	requests atomic.Int64
}

func startThrottlingProxy(address string) *throttlingProxy {
	service := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address})
	service.ErrorLog = log.New(io.Discard, "", 0)
	// While the service is down, clients get no response.
	service.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	p := &throttlingProxy{}
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := p.requests.Add(1)
		if n%throttleEvery != 0 {
			r.Header.Set("Accept-Encoding", "identity,gzip(gfe)") // as Google's endpoint does
			service.ServeHTTP(w, r)
			return
		}
		_, _ = io.Copy(io.Discard, r.Body) // a client that has gone needs no response
		if n/throttleEvery%2 == 0 {
			w.WriteHeader(http.StatusTooManyRequests)
		} else {
			http.Error(w, "<Error><Code>SlowDown</Code></Error>", http.StatusServiceUnavailable)
		}
	}))
	return p
}
