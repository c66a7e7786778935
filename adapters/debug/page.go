// Package debug serves a web page about a running client: its stores, its region cache, its memory usage, and its
// slowest calls.
//
//	page := debug.New()
//	db, err := tikvx.Open(ctx, pd, tikvx.WithHooks(page))
//	http.Handle("/debug/tikvx", page.Handler(db))
//
// The page shows no keys or values, but it does show addresses and errors. Serve it only to operators.
package debug

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"html/template"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app"
)

const (
	// slowCalls is the number of slow calls that the page shows. slowAge is how long they are kept.
	slowCalls = 50
	slowAge   = time.Hour
	// windowLength is the length of a timeWindow. Each window keeps its own slowest calls, so that one incident does not
	// hide the next.
	windowLength = slowAge / 6
)

// Page is a hook that records the slowest calls of the last hour. Safe for concurrent use.
type Page struct {
	mu sync.Mutex
	// windows holds the slowest calls of each ten-minute window, newest window last.
	windows []timeWindow
}

// timeWindow holds the slowest calls that finished within windowLength after begin, slowest first.
type timeWindow struct {
	begin time.Time
	slow  []slowCall
}

type slowCall struct {
	Op, Result string
	End        time.Time
	Cost       app.Cost
}

// New returns an empty page. Use one page per client.
func New() *Page { return &Page{} }

// Handler returns a handler that shows db without its slow calls. To show them too, use [New].
func Handler(db *app.Client) http.Handler { return New().Handler(db) }

// OnCallStart implements [app.CallHook].
func (*Page) OnCallStart(context.Context, app.CallStart) context.Context { return nil }

// OnCallEnd implements [app.CallHook].
func (p *Page) OnCallEnd(_ context.Context, c app.CallEnd) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if len(p.windows) == 0 || now.Sub(p.windows[len(p.windows)-1].begin) >= windowLength {
		p.windows = slices.DeleteFunc(p.windows, func(s timeWindow) bool { return now.Sub(s.begin) > slowAge })
		p.windows = append(p.windows, timeWindow{begin: now})
	}
	s := &p.windows[len(p.windows)-1]
	if len(s.slow) == slowCalls && c.Cost.Elapsed <= s.slow[slowCalls-1].Cost.Elapsed {
		return
	}
	call := slowCall{Op: c.Op, Result: resultText(c.Err), End: now, Cost: c.Cost}
	i, _ := slices.BinarySearchFunc(s.slow, call, slowestFirst)
	s.slow = slices.Insert(s.slow, i, call)
	s.slow = s.slow[:min(len(s.slow), slowCalls)]
}

func slowestFirst(a, b slowCall) int { return cmp.Compare(b.Cost.Elapsed, a.Cost.Elapsed) }

// slowestCalls returns the slowest calls of the last hour.
func (p *Page) slowestCalls() (all []slowCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.windows {
		all = append(all, s.slow...)
	}
	now := time.Now()
	all = slices.DeleteFunc(all, func(c slowCall) bool { return now.Sub(c.End) >= slowAge })
	slices.SortStableFunc(all, slowestFirst)
	return all[:min(len(all), slowCalls)]
}

// resultText describes a call's result. It hides the text of an application's own error, which may be confidential.
func resultText(err error) string {
	var e *app.Error
	switch {
	case err == nil:
		return "ok"
	case errors.As(err, &e):
		return e.Error()
	case errors.Is(err, app.ErrNotFound):
		return "key not found"
	}
	return "error of the application"
}

//go:embed page.html
var pageTemplate string

// pageData is the input of the HTML template.
type pageData struct {
	Health  app.Health
	Usage   app.Usage
	Regions []app.CachedRegion
	Slow    []slowCall
}

// shownRegions is the maximum number of regions that the page lists.
const shownRegions = 100

// Handler returns a handler that shows the state of db. With the query parameter "events", it serves the client's
// flight record as text.
func (p *Page) Handler(db *app.Client) http.Handler {
	page := template.Must(template.New("page").Parse(pageTemplate))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if r.URL.Query().Has("events") {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			_, _ = io.Copy(w, db.FlightRecord()) // fails only if the browser has disconnected
			return
		}
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_ = page.Execute(w, pageData{ // fails only if the browser has disconnected
			Health: db.Health(), Usage: db.Usage(), Regions: db.CachedRegions(shownRegions), Slow: p.slowestCalls(),
		})
	})
}
