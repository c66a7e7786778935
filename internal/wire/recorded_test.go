package wire

import (
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

var rewrite = flag.Bool("rewrite", false, "record the messages in testdata again")

// recordedFile has recorded messages of every command. Each message has these lines:
//
//	what it is
//	  bytes  the message as kvproto's own code has encoded it
//	  proto  its fields by kvproto's names
//	  ports  the decoded message
//	  again  the decoded message encoded again, if the bytes differ
const recordedFile = "testdata/messages.txt"

// recording is one message in recordedFile.
type recording struct {
	verb    ports.Verb
	request bool
	// part names the error that a reply contains.
	part string
	typ  reflect.Type
	body []byte
}

func (r *recording) name() string {
	switch {
	case r.request:
		return r.verb.Command().Name + " request"
	case r.part != "":
		return r.verb.Command().Name + " reply with " + r.part
	}
	return r.verb.Command().Name + " reply"
}

// TestRecordedMessages decodes recorded bytes and encodes the result again. Other tests compare the encoder with the
// decoder. This test also detects a change that affects both in the same way, and a change in kvproto.
func TestRecordedMessages(t *testing.T) {
	recorded := map[string][]byte{}
	if !*rewrite {
		recorded = readRecorded(t)
	}
	var text strings.Builder
	for _, r := range samples(t) {
		if !*rewrite {
			require.Contains(t, recorded, r.name(), "not recorded: run this test with -rewrite")
			r.body = recorded[r.name()]
		}
		r.describe(t, &text)
	}
	if *rewrite {
		require.NoError(t, os.WriteFile(recordedFile, []byte(text.String()), 0o644))
	}
	want, err := os.ReadFile(recordedFile)
	require.NoError(t, err)
	require.Equal(t, string(want), text.String())
}

// readRecorded returns the bytes of the recorded messages by name.
func readRecorded(t *testing.T) map[string][]byte {
	file, err := os.ReadFile(recordedFile)
	require.NoError(t, err)
	bodies, name := map[string][]byte{}, ""
	for line := range strings.Lines(string(file)) {
		if digits, ok := strings.CutPrefix(line, "  bytes"); ok {
			bodies[name], err = hex.DecodeString(strings.TrimSpace(digits))
			require.NoError(t, err, name)
		} else if !strings.HasPrefix(line, " ") {
			name = strings.TrimSpace(line)
		}
	}
	return bodies
}

// describe appends the lines of a message.
func (r *recording) describe(t *testing.T, text *strings.Builder) {
	m := reflect.New(r.typ).Interface().(message)
	require.NoError(t, m.Unmarshal(r.body), r.name())
	var value any
	var again []byte
	if r.request {
		got, err := DecodeRequest(r.verb, r.body)
		require.NoError(t, err, r.name())
		value, again = got.Request, new(Encoder).Append(nil, got.Cluster, &got.Header, got.Request)
		if r.verb == ports.VerbGet {
			value = got
		} else {
			again = withoutContext(t, r.typ, again)
		}
	} else {
		got, err := new(Decoder).Decode(r.verb, r.body)
		require.NoError(t, err, r.name())
		value, again = got, AppendReply(nil, got)
	}
	fmt.Fprintf(text, "%s\n  bytes  %x\n  proto  %s\n  ports  %s\n", r.name(), r.body, formatNonZero(reflect.ValueOf(m)),
		formatNonZero(reflect.ValueOf(value)))
	if string(again) != string(r.body) {
		fmt.Fprintf(text, "  again  %x\n", again)
	}
}

// withoutContext removes the Context from a request.
func withoutContext(t *testing.T, typ reflect.Type, body []byte) []byte {
	m := reflect.New(typ)
	require.NoError(t, m.Interface().(message).Unmarshal(body))
	if f := m.Elem().FieldByName("Context"); f.IsValid() {
		f.SetZero()
	}
	return marshal(t, m.Interface().(message))
}

// samples returns a request and a reply of every command, one request with a Context, and a reply with each error.
// Every converted field has a distinct value.
func samples(t *testing.T) []*recording {
	var all []*recording
	for _, x := range exchanges() {
		for _, m := range []message{x.request, x.response} {
			r := &recording{verb: x.verb, request: m == x.request, typ: reflect.TypeOf(m).Elem()}
			s := sampler{context: r.request && x.verb == ports.VerbGet}
			s.fill(reflect.ValueOf(m).Elem())
			r.body = marshal(t, m)
			all = append(all, r)
		}
	}
	for _, part := range []any{&errorpb.Error{}, &kvrpcpb.KeyError{}} {
		typ := reflect.TypeOf(part).Elem()
		for i := range typ.NumField() {
			f := typ.Field(i)
			if strings.HasPrefix(f.Name, "XXX_") || unused[typ.Name()+"."+f.Name] != "" {
				continue
			}
			v := reflect.New(typ)
			(&sampler{}).set(v.Elem().Field(i))
			reply := &kvrpcpb.GetResponse{}
			switch e := v.Interface().(type) {
			case *errorpb.Error:
				reply.RegionError = e
			case *kvrpcpb.KeyError:
				reply.Error = e
			}
			all = append(all, &recording{
				verb: ports.VerbGet, part: f.Name, typ: reflect.TypeOf(reply).Elem(), body: marshal(t, reply),
			})
		}
	}
	return all
}

// sampler sets each field of a message to a distinct value.
type sampler struct {
	context bool
	last    uint64
	// ancestors are the types of the messages that enclose the current field.
	ancestors []reflect.Type
}

func (s *sampler) fill(v reflect.Value) {
	typ := v.Type()
	if slices.Contains(s.ancestors, typ) {
		return
	}
	s.ancestors = append(s.ancestors, typ)
	defer func() { s.ancestors = s.ancestors[:len(s.ancestors)-1] }()
	for i := range typ.NumField() {
		f := typ.Field(i)
		switch inner := messageType(f.Type); {
		case strings.HasPrefix(f.Name, "XXX_"), unused[typ.Name()+"."+f.Name] != "":
		case inner == reflect.TypeFor[errorpb.Error](), inner == reflect.TypeFor[kvrpcpb.KeyError]():
		case f.Name == "Context" && !s.context:
		default:
			s.set(v.Field(i))
		}
	}
}

func (s *sampler) set(f reflect.Value) {
	s.last++
	switch f.Kind() {
	case reflect.Pointer:
		f.Set(reflect.New(f.Type().Elem()))
		s.fill(f.Elem())
	case reflect.Bool:
		f.SetBool(true)
	case reflect.String:
		f.SetString(fmt.Sprint("text", s.last))
	case reflect.Int32: // an enumeration
		f.SetInt(1)
	case reflect.Int64:
		f.SetInt(int64(s.last))
	case reflect.Uint32, reflect.Uint64:
		f.SetUint(s.last)
	case reflect.Float64:
		f.SetFloat(float64(s.last))
	case reflect.Interface:
		f.Set(reflect.ValueOf(&kvrpcpb.Context_KeyspaceId{KeyspaceId: uint32(s.last)}))
	case reflect.Slice:
		if f.Type().Elem().Kind() == reflect.Uint8 {
			f.SetBytes(fmt.Append(nil, "key", s.last))
			return
		}
		f.Set(reflect.MakeSlice(f.Type(), 1, 1))
		s.set(f.Index(0))
	default:
		panic("unknown kind of field: " + f.Kind().String())
	}
}

// formatNonZero formats the non-zero fields of a value.
func formatNonZero(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return formatNonZero(v.Elem())
	case reflect.Struct:
		var fields []string
		for i := range v.NumField() {
			if name := v.Type().Field(i).Name; !v.Field(i).IsZero() && !strings.HasPrefix(name, "XXX_") {
				fields = append(fields, name+": "+formatNonZero(v.Field(i)))
			}
		}
		return "{" + strings.Join(fields, ", ") + "}"
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return fmt.Sprintf("%q", v.Bytes())
		}
		var list []string
		for i := range v.Len() {
			list = append(list, formatNonZero(v.Index(i)))
		}
		return "[" + strings.Join(list, ", ") + "]"
	case reflect.String:
		return fmt.Sprintf("%q", v.String())
	}
	return fmt.Sprint(v.Interface())
}
