package key

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// drawCodec returns a random keyspace codec and its prefix.
func drawCodec(t *rapid.T) (Codec, []byte) {
	id := rapid.SampledFrom([]ports.KeyspaceID{0, 1, 0xFF, 0x100, 0xFFFF, 0xFFFFFE, LastKeyspace}).Draw(t, "id")
	mode := rapid.SampledFrom([]Mode{Txn, Raw}).Draw(t, "mode")
	letter := map[Mode]byte{Txn: 'x', Raw: 'r'}[mode]
	c := Codec{Mode: mode, Keyspace: &Keyspace{ID: id}, Longest: PrefixLen + 20}
	return c, []byte{letter, byte(id >> 16), byte(id >> 8), byte(id)}
}

// In PD's key space, a user key is its encoded prefixed form. It lies before the end of its keyspace, which is the
// start of the next keyspace.
func TestKeyspaceKeysMapIntoTheirRange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, prefix := drawCodec(t)
		user := keys().Draw(t, "key")
		full := append(slices.Clone(prefix), user...)
		at := c.RegionKey([]byte("p"), user)[1:]
		require.Equal(t, referenceEncode(full), at)
		end := c.RegionBound([]byte("p"), nil)[1:]
		require.Negative(t, bytes.Compare(at, end))
		if len(user) > 0 {
			require.Equal(t, at, c.RegionBound(nil, user))
			require.Equal(t, string(user), string(c.UserBound(nil, at)))
			require.Equal(t, string(user), string(c.UserEnd(nil, at)))
		}
		if c.Keyspace.ID != LastKeyspace {
			next := Codec{Mode: c.Mode, Keyspace: &Keyspace{ID: c.Keyspace.ID + 1}}
			require.Equal(t, next.RegionKey(nil, nil), end)
			require.Empty(t, c.UserBound(nil, next.RegionKey(nil, user)), "a bound behind the keyspace is open")
			require.Empty(t, c.UserEnd(nil, next.RegionKey(nil, user)))
			before := next.UserBound(nil, at)
			require.Equal(t, map[Mode]string{Txn: "\x00", Raw: ""}[c.Mode], string(before), "the smallest key")
		}
		require.Empty(t, c.UserBound(nil, nil))
		require.Empty(t, c.UserEnd(nil, nil))
	})
}

// A boundary that is not a complete encoded key also separates the keys of a keyspace.
func TestTruncatedBoundSeparatesKeyspaceKeys(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, prefix := drawCodec(t)
		bound := referenceEncode(append(slices.Clone(prefix), keys().Draw(t, "bound")...))
		bound = bound[:rapid.IntRange(5, len(bound)).Draw(t, "cut")]
		start, end := c.UserBound([]byte("p"), bound)[1:], c.UserEnd([]byte("p"), bound)[1:]
		for range 10 {
			k := keys().Draw(t, "key")
			if len(k) == 0 && c.Mode == Txn {
				continue
			}
			below := bytes.Compare(c.RegionKey(nil, k), bound) < 0
			require.Equal(t, below, bytes.Compare(k, start) < 0, "key %q, bound %q", k, start)
			require.Equal(t, below, bytes.Compare(k, end) < 0, "key %q, end %q", k, end)
		}
	})
}

// allMessages returns an empty request and reply of every command.
func allMessages() (requests []ports.Request, replies []ports.Reply) {
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		requests, replies = append(requests, ports.NewRequest(v)), append(replies, ports.NewReply(v))
	}
	return requests, replies
}

// nonKeyFields are the fields that hold no user keys: values, tags, and keys in PD's key space.
var nonKeyFields = []string{
	"CoprocessorTaskReply.Fault",
	"Value", "Values", "Data", "Previous", "ShortValue", "ResourceGroupTag", "ReplyHeader", "Regions",
	"StoreSafeTSRequest.Range",
}

// visitBytes calls fn for every reachable byte slice, and tells fn whether the slice is a user key. If grow is true,
// visitBytes first gives empty slices one element and allocates nil pointers.
func visitBytes(v reflect.Value, path string, isKey, grow bool, fn func(path string, v reflect.Value, isKey bool)) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			name := v.Type().Field(i).Name
			key := isKey && !slices.Contains(nonKeyFields, name) && !slices.Contains(nonKeyFields, v.Type().Name()+"."+name)
			visitBytes(v.Field(i), path+"."+name, key, grow, fn)
		}
	case reflect.Pointer:
		if v.IsNil() && grow {
			v.Set(reflect.New(v.Type().Elem()))
		}
		if !v.IsNil() {
			visitBytes(v.Elem(), path, isKey, grow, fn)
		}
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[[]byte]() {
			fn(path, v, isKey)
			return
		}
		if v.Len() == 0 && grow && len(path) < 80 { // locks can contain locks
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		for i := range v.Len() {
			visitBytes(v.Index(i), path, isKey, grow, fn)
		}
	default:
	}
}

// Every key of every request gains the keyspace prefix exactly once, and every key of every reply loses it. No other
// field changes.
func TestEveryKeyIsTranslated(t *testing.T) {
	requests, replies := allMessages()
	asked := map[ports.Verb]bool{}
	for _, mode := range []Mode{Txn, Raw} {
		c := Codec{Mode: mode, Keyspace: &Keyspace{ID: 7}}
		prefix := c.prefix()
		for _, req := range requests {
			if asked[req.Verb()] = true; req.Verb().Raw() != (mode == Raw) {
				continue
			}
			v := reflect.ValueOf(req).Elem()
			visitBytes(v, v.Type().Name(), true, true, func(_ string, b reflect.Value, _ bool) { b.SetBytes([]byte("k")) })
			require.Same(t, req, Codec{Mode: mode}.Request(req, nil))
			var m Memory
			sent := reflect.ValueOf(c.Request(req, &m)).Elem()
			visitBytes(sent, v.Type().Name(), true, false, func(path string, b reflect.Value, isKey bool) {
				if isKey {
					require.Equal(t, string(prefix[:])+"k", string(b.Bytes()), path)
				} else {
					require.Equal(t, "k", string(b.Bytes()), path)
				}
			})
			visitBytes(v, v.Type().Name(), true, false, func(path string, b reflect.Value, _ bool) {
				require.Equal(t, "k", string(b.Bytes()), "the request itself has changed: %s", path)
			})
		}
		for _, reply := range replies {
			full := string(prefix[:]) + "k"
			v := reflect.New(reflect.TypeOf(reply).Elem())
			visitBytes(v, v.Elem().Type().Name(), true, true, func(_ string, b reflect.Value, _ bool) {
				b.SetBytes([]byte(full))
			})
			require.True(t, c.Reply(v.Interface().(ports.Reply)))
			visitBytes(v, v.Elem().Type().Name(), true, false, func(path string, b reflect.Value, isKey bool) {
				if isKey {
					require.Equal(t, "k", string(b.Bytes()), path)
				} else {
					require.Equal(t, full, string(b.Bytes()), path)
				}
			})
		}
	}
	require.Len(t, asked, ports.Verbs-1, "a request is missing")
}

func TestOpenRangesEndWithTheKeyspace(t *testing.T) {
	var m Memory
	for id, end := range map[ports.KeyspaceID]string{7: "x\x00\x00\x08", 0xFF: "x\x00\x01\x00", LastKeyspace: "y"} {
		c := Codec{Keyspace: &Keyspace{ID: id}}
		prefix := c.prefix()
		r := c.Request(&ports.ScanRequest{}, &m).(*ports.ScanRequest).Range
		require.Equal(t, []string{string(prefix[:]), end}, []string{string(r.Start), string(r.End)})
	}
	lastRaw := Codec{Mode: Raw, Keyspace: &Keyspace{ID: LastKeyspace}}
	require.Equal(t, "s", string(lastRaw.Request(&ports.RawScanRequest{}, &m).(*ports.RawScanRequest).Range.End))
	c := Codec{Keyspace: &Keyspace{ID: 7}}
	// An empty key list means all of a transaction's keys, and an empty primary means none. Both must stay empty.
	require.Empty(t, c.Request(&ports.ResolveLockRequest{}, &m).(*ports.ResolveLockRequest).Keys)
	require.Empty(t, c.Request(&ports.CommitRequest{}, &m).(*ports.CommitRequest).Primary)
	require.Panics(t, func() { c.Request(unknownRequest{}, &m) })
	require.Panics(t, func() { c.Request(unknownRequest{raw: true}, &m) })
}

type unknownRequest struct{ raw bool }

func (u unknownRequest) Verb() ports.Verb {
	if u.raw {
		return ports.VerbRawGet
	}
	return ports.VerbGet
}

// A key outside the keyspace is never mistaken for a key inside it.
func TestKeysOutsideKeyspaceAreRejected(t *testing.T) {
	c := Codec{Keyspace: &Keyspace{ID: 7}}
	other := []byte("x\x00\x00\x08k")
	for _, reply := range []ports.Reply{
		&ports.ScanReply{Pairs: []ports.Pair{{Key: other}}},
		&ports.BatchGetReply{Err: &ports.KeyError{Kind: ports.KeyLocked, Lock: ports.Lock{Key: other}}},
		&ports.PrewriteReply{Errors: []ports.KeyError{{Lock: ports.Lock{Primary: other}}}},
		&ports.CheckTxnStatusReply{Lock: &ports.Lock{Secondaries: [][]byte{other}}},
		&ports.ScanLockReply{Locks: []ports.Lock{{Shared: []ports.Lock{{Key: other}}}}},
		&ports.MvccGetByKeyReply{Info: ports.MvccInfo{Lock: &ports.MvccLock{Secondaries: [][]byte{other}}}},
	} {
		require.False(t, c.Reply(reply), "%T", reply)
	}
	waits := &ports.LockWaitInfoReply{Waits: []ports.WaitFor{{Key: other}, {Key: []byte("x\x00\x00\x07k")}}}
	require.True(t, c.Reply(waits))
	require.Equal(t, []ports.WaitFor{{Key: []byte("k")}}, waits.Waits)
	foreign := &ports.MvccGetByStartTSReply{Key: other, Info: ports.MvccInfo{Writes: make([]ports.MvccWrite, 1)}}
	require.True(t, c.Reply(foreign))
	require.Equal(t, &ports.MvccGetByStartTSReply{}, foreign)
	shown := &ports.CommitReply{Err: &ports.KeyError{Kind: ports.KeyWriteConflict, Key: other}}
	require.True(t, c.Reply(shown))
	require.Empty(t, shown.Err.Key)
}

// Reply must not modify slices inside locks, which a simulated store may still own.
func TestReplyDoesNotModifySharedLocks(t *testing.T) {
	c := Codec{Keyspace: &Keyspace{ID: 7}}
	k := []byte("x\x00\x00\x07k")
	lock := &ports.Lock{Key: k, Secondaries: [][]byte{k}, Shared: []ports.Lock{{Key: k}}}
	want := lock.Clone()
	require.True(t, c.Reply(&ports.CheckTxnStatusReply{Lock: lock}))
	require.Equal(t, want, *lock)
}

func TestMemoryIsNotKeptForLongRequests(t *testing.T) {
	c, m := Codec{Keyspace: &Keyspace{ID: 7}}, &Memory{}
	c.Request(&ports.GetRequest{Key: make([]byte, maxRetainedBytes)}, m)
	m.Reset()
	require.Zero(t, cap(m.bytes))
	c.Request(&ports.GetRequest{Key: []byte("k")}, m)
	m.Reset()
	require.NotZero(t, cap(m.bytes))
}

// A reply may contain a lock with an empty primary or secondary.
func TestAbsentKeysStayAbsent(t *testing.T) {
	c := Codec{Keyspace: &Keyspace{ID: 7}}
	reply := &ports.MvccGetByKeyReply{Info: ports.MvccInfo{
		Lock: &ports.MvccLock{Primary: []byte{}, Secondaries: [][]byte{{}, []byte("x\x00\x00\x07k")}},
	}}
	require.True(t, c.Reply(reply))
	require.Equal(t, &ports.MvccLock{Primary: []byte{}, Secondaries: [][]byte{{}, []byte("k")}}, reply.Info.Lock)
}
