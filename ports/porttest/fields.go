package porttest

import (
	"reflect"
	"testing"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// fieldsArrive: a request in which one field differs is another request for the store, also when the sender has used
// the memory of the request for something else since.
func fieldsArrive(t *testing.T, r *NetworkRig) {
	if r.Received == nil {
		t.Log("this rig does not show requests")
		return
	}
	s := &sender{t: t, rig: r, box: newInbox(t, r.Host)}
	for verb := ports.VerbNone + 1; int(verb) < ports.Verbs; verb++ {
		if req := ports.NewRequest(verb); way(verb.Command().Batch == 0) == r.way {
			s.checkFields(reflect.TypeOf(req).Elem(), func(v reflect.Value) string {
				return s.send(&ports.Header{}, v.Interface().(ports.Request), v)
			})
		}
	}
	s.checkFields(reflect.TypeFor[ports.Header](), func(v reflect.Value) string {
		return s.send(v.Interface().(*ports.Header), r.way.read("porttest/header"), v)
	})
}

// sender sends one request after the other.
type sender struct {
	t    *testing.T
	rig  *NetworkRig
	box  *inbox
	sent int
	// reuse: the memory of what is sent is overwritten before the answer comes.
	reuse bool
}

// send sends a request, of which part is the header or the body, and returns what the store has received.
func (s *sender) send(hdr *ports.Header, req ports.Request, part reflect.Value) string {
	s.sent++
	s.rig.Network.Submit(s.rig.Endpoint, hdr, req, s.rig.Clock.Now().Add(long), tok(s.sent), s.box)
	if s.reuse {
		wipe(part.Elem())
	}
	if ev := s.box.awaitTok(tok(s.sent)); ev.Kind != ports.EventReply {
		s.t.Fatalf("%T: got %s", req, kinds([]ports.Event{ev}))
	}
	return s.rig.Received()
}

// checkFields changes each field of a type, while all others are zero and while none is. Some fields have a meaning
// only together with others, so that the store must see one of the two changes.
func (s *sender) checkFields(typ reflect.Type, send func(reflect.Value) string) {
	filled := func(f filling) (string, filling) {
		v := reflect.New(typ)
		f.fill(v.Elem(), typ.Name())
		return send(v), f
	}
	zero, all := filling{changed: -1}, filling{set: true, changed: -1}
	seenZero, last := filled(zero)
	seenAll, _ := filled(all)
	for i := range last.fields {
		zero.changed, all.changed = i, i
		one, f := filled(zero)
		others, _ := filled(all)
		if one == seenZero && others == seenAll {
			s.t.Errorf("%s does not reach the store", f.name)
		}
		s.reuse = true
		if again, _ := filled(all); again != others {
			s.t.Errorf("%s: the store has received memory that was used again:\n%s\ninstead of\n%s", typ, again, others)
		}
		s.reuse = false
	}
}

// filling fills a value so that each field is set, or none. It inverts this for the field with the number changed,
// whose name it keeps. Lists get one element.
type filling struct {
	set     bool
	changed int
	name    string
	// fields counts those that were filled.
	fields int
}

func (f *filling) fill(v reflect.Value, name string) {
	switch {
	case name == "Header.Via":
		return // it selects the connection, and does not reach the store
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
	set := f.set
	if f.fields == f.changed {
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

// wipe overwrites everything that v reaches.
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
