package conform

import (
	"reflect"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Moved returns a copy of the target that shifts timestamps. The copy adds the offset by to each timestamp in a
// request, and subtracts the offset from each timestamp in a reply. Scripts use timestamps near zero, whereas a real
// store computes its results from PD's timestamps.
func (t *Target) Moved(by time.Duration) *Target {
	moved := *t
	moved.Network = movedNetwork{Network: t.Network, by: ports.ComposeTimestamp(by.Milliseconds(), 0)}
	return &moved
}

type movedNetwork struct {
	ports.Network
	by ports.Timestamp
}

// Submit implements [ports.Network]. It shifts the request's timestamps in place and restores them before it returns.
func (n movedNetwork) Submit(
	to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	move := func(up bool) {
		moveTimestamps(reflect.ValueOf(hdr), n.by, up)
		moveTimestamps(reflect.ValueOf(req), n.by, up)
	}
	move(true)
	defer move(false)
	n.Network.Submit(to, hdr, req, deadline, tok, movedSink{sink, n.by})
}

type movedSink struct {
	ports.Sink
	by ports.Timestamp
}

// Post implements [ports.Sink].
func (s movedSink) Post(ev ports.Event) {
	if ev.Reply != nil {
		moveTimestamps(reflect.ValueOf(ev.Reply), s.by, false)
	}
	s.Sink.Post(ev)
}

// moveTimestamps shifts every timestamp in v up or down. Zero and the maximum timestamp have special meanings and are
// not shifted. A timestamp that is smaller than the offset by is not shifted down.
func moveTimestamps(v reflect.Value, by ports.Timestamp, up bool) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			moveTimestamps(v.Elem(), by, up)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				moveTimestamps(v.Field(i), by, up)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			moveTimestamps(v.Index(i), by, up)
		}
	case reflect.Uint64:
		ts := ports.Timestamp(v.Uint())
		switch {
		case v.Type() != reflect.TypeFor[ports.Timestamp]() || ts == 0 || ts == ports.MaxTimestamp:
		case up:
			v.SetUint(uint64(ts + by))
		case ts >= by:
			v.SetUint(uint64(ts - by))
		}
	default:
	}
}
