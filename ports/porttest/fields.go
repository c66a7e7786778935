package porttest

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// checkAllFieldsArrive checks that a change to any field of a request or header reaches the store, even if the caller
// overwrites the request's memory right after Submit.
func checkAllFieldsArrive(t *testing.T, r *NetworkRig) {
	if r.Received == nil {
		t.Log("this fixture does not record requests")
		return
	}
	s := &sender{t: t, rig: r, box: newInbox(t, r.Host)}
	for verb := ports.VerbNone + 1; int(verb) < ports.Verbs; verb++ {
		if req := ports.NewRequest(verb); rpcMode(verb.Command().Batch == 0) == r.mode && !verb.Opaque() {
			s.checkFields(reflect.TypeOf(req).Elem(), func(v reflect.Value) string {
				return s.send(&ports.Header{}, v.Interface().(ports.Request), v)
			})
		}
	}
	s.checkFields(reflect.TypeFor[ports.Header](), func(v reflect.Value) string {
		return s.send(v.Interface().(*ports.Header), r.mode.read("porttest/header"), v)
	})
}

// sender sends one request at a time and waits for its reply.
type sender struct {
	t    *testing.T
	rig  *NetworkRig
	box  *inbox
	sent int
	// overwrite makes send overwrite the request's memory before the reply arrives.
	overwrite bool
}

// send sends a request and returns the store's description of it. part is the value under test, either hdr or req.
func (s *sender) send(hdr *ports.Header, req ports.Request, part reflect.Value) string {
	s.sent++
	s.rig.Network.Submit(s.rig.Endpoint, hdr, req, s.rig.Clock.Now().Add(longTimeout), tok(s.sent), s.box)
	if s.overwrite {
		wipe(part.Elem())
	}
	if ev := s.box.awaitTok(tok(s.sent)); ev.Kind != ports.EventReply {
		s.t.Fatalf("%T: got %s", req, describeEvents([]ports.Event{ev}))
	}
	return s.rig.Received()
}

// checkFields toggles each field of typ twice: once with all other fields zero, and once with all other fields set.
// Some fields matter only together with others, so the store must see at least one of the two changes.
func (s *sender) checkFields(typ reflect.Type, send func(reflect.Value) string) {
	filled := func(f filler) (string, filler) {
		v := reflect.New(typ)
		f.fill(v.Elem(), typ.Name())
		return send(v), f
	}
	zero, all := filler{toggledIndex: -1}, filler{setAll: true, toggledIndex: -1}
	seenZero, last := filled(zero)
	seenAll, _ := filled(all)
	for i := range last.fields {
		zero.toggledIndex, all.toggledIndex = i, i
		one, f := filled(zero)
		others, _ := filled(all)
		if one == seenZero && others == seenAll {
			s.t.Errorf("%s does not reach the store", f.name)
		}
		s.overwrite = true
		if again, _ := filled(all); again != others {
			s.t.Errorf("%s: the store has received memory that was used again:\n%s\ninstead of\n%s", typ, again, others)
		}
		s.overwrite = false
	}
}

// filler sets all fields of a value if setAll is true, and none otherwise. It does the opposite for the field at
// toggledIndex, and records that field's name. Lists get one element.
type filler struct {
	setAll       bool
	toggledIndex int
	name         string
	// fields counts the fields visited so far.
	fields int
}

func (f *filler) fill(v reflect.Value, name string) {
	switch {
	case strings.HasSuffix(name, "Peer.Pending"):
		return // only PD reports it
	case name == "Header.Via":
		return // Via selects the connection, and is not sent to the store
	case name == "Header.IDs":
		return // a network need not send the IDs, on which no result depends
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			f.fill(v.Field(i), name+"."+v.Type().Field(i).Name)
		}
		return
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		f.fill(v.Index(0), name)
		return
	}
	set := f.setAll
	if f.fields == f.toggledIndex {
		set, f.name = !set, name
	}
	f.fields++
	if !set {
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("text")
	case reflect.Slice:
		v.SetBytes([]byte("bytes"))
	case reflect.Int64:
		v.SetInt(int64(2 * time.Millisecond))
	default:
		v.SetUint(2)
	}
}

// wipe overwrites all memory that is reachable from v.
func wipe(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			wipe(v.Field(i))
		}
	case reflect.Slice:
		for i := range v.Len() {
			wipe(v.Index(i))
		}
	case reflect.Uint8:
		v.SetUint(^v.Uint() & 0xFF)
		return
	}
	v.SetZero()
}
