package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

// maxBody limits the body of a request, in bytes.
const maxBody = 64 << 10

// failure is an error with its HTTP status.
type failure struct {
	status int
	reason string
}

func (f *failure) Error() string { return f.reason }

// invalid returns the error for a request that is wrong in itself, or that names something that does not exist.
func invalid(format string, args ...any) error {
	return &failure{http.StatusBadRequest, fmt.Sprintf(format, args...)}
}

// conflict returns the error for a valid request that the cluster's current state does not allow.
func conflict(format string, args ...any) error {
	return &failure{http.StatusConflict, fmt.Sprintf(format, args...)}
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}

// fail responds with an error. An error without a status means that the request was canceled.
func fail(w http.ResponseWriter, err error) {
	f := &failure{http.StatusServiceUnavailable, err.Error()}
	errors.As(err, &f)
	respond(w, f.status, map[string]string{"error": f.reason})
}

// query is a handler that responds with its result as JSON.
type query func(r *http.Request) (any, error)

// ServeHTTP implements [http.Handler].
func (q query) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	if body, err := q(r); err != nil {
		fail(w, err)
	} else {
		respond(w, http.StatusOK, body)
	}
}

// action returns a handler that passes the request's JSON body to f, and responds with the cluster's state.
func action[Params any](s *Server, f func(*http.Request, *Params) error) query {
	return func(r *http.Request) (any, error) {
		var params Params
		if err := decode(r.Body, &params); err != nil {
			return nil, err
		}
		if err := f(r, &params); err != nil {
			return nil, err
		}
		return s.state(r)
	}
}

// none is the body of a request without parameters.
type none struct{}

// decode reads one JSON object with known fields. An empty body counts as an empty object.
func decode(body io.Reader, params any) error {
	text, err := io.ReadAll(body)
	switch {
	case errors.As(err, new(*http.MaxBytesError)):
		return &failure{http.StatusRequestEntityTooLarge, fmt.Sprintf("the body is larger than %d bytes", maxBody)}
	case err != nil:
		return invalid("the body cannot be read: %v", err)
	}
	if text = bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\uFEFF"))); len(text) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	var wrongType *json.UnmarshalTypeError
	switch err := d.Decode(params); {
	case text[0] != '{':
		return invalid("the body must be a JSON object")
	case errors.As(err, &wrongType):
		return invalid("the field %q needs %s, not this %s", wrongType.Field, describeType(wrongType.Type), wrongType.Value)
	case err != nil:
		return invalid("the body is invalid: %s", strings.TrimPrefix(err.Error(), "json: "))
	case d.InputOffset() < int64(len(text)):
		return invalid("the body has text after its JSON object")
	}
	return nil
}

// describeType says which JSON values a parameter accepts.
func describeType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Slice:
		return "a list of strings"
	default:
		return fmt.Sprintf("an unsigned integer of %d bits", t.Size()*8)
	}
}

func (s *Server) routes() http.Handler {
	mux := http.NewServeMux()
	for pattern, h := range map[string]http.Handler{
		"GET /{$}":                          file("text/html", pageHTML),
		"GET /page.css":                     file("text/css", pageStyle),
		"GET /page.js":                      file("text/javascript", pageScript),
		"GET /picture":                      http.HandlerFunc(s.picture),
		"GET /api/ready":                    query(s.ready),
		"GET /api/state":                    query(s.state),
		"GET /api/events":                   query(s.listEvents),
		"POST /api/heal":                    action(s, s.heal),
		"POST /api/reset":                   action(s, s.reset),
		"POST /api/split":                   action(s, s.split),
		"POST /api/merge":                   action(s, s.merge),
		"POST /api/transfer":                action(s, s.transfer),
		"POST /api/stores/{store}/{action}": action(s, s.changeStore),
		"POST /api/pd/{action}":             action(s, s.changePD),
		"POST /api/script":                  action(s, s.addScript),
		"POST /api/faults":                  action(s, s.setFaults),
	} {
		mux.Handle(pattern, h)
		method, path, _ := strings.Cut(pattern, " ")
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Allow", method)
			fail(w, &failure{http.StatusMethodNotAllowed, "this path needs " + method})
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		fail(w, &failure{http.StatusNotFound, "there is no such path"})
	})
	return mux
}

// do calls f with exclusive access to the world.
func (s *Server) do(f func(w *sim.World) error) (err error) {
	s.cluster.Do(func(w *sim.World) { err = f(w) })
	return err
}

const (
	// pollInterval is the interval at which a request checks whether the cluster has finished a change.
	pollInterval = 5 * time.Millisecond
	// changeTimeout is how long a request waits for that. It covers several elections.
	changeTimeout = 15 * time.Second
)

// await calls f until it returns nil. After changeTimeout it returns the last error of f.
func (s *Server) await(ctx context.Context, f func(w *sim.World) error) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for end := time.Now().Add(changeTimeout); ; {
		if err := s.do(f); err == nil || time.Now().After(end) {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
