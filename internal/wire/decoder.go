package wire

import (
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// Decoder decodes one reply at a time into reusable memory. A decoded reply is valid until the next call of Decode or
// Forget. Its keys and values alias the input bytes. A Decoder is not safe for concurrent use.
type Decoder struct {
	get            ports.GetReply
	batchGet       ports.BatchGetReply
	scan           ports.ScanReply
	prewrite       ports.PrewriteReply
	commit         ports.CommitReply
	batchRollback  ports.BatchRollbackReply
	checkTxnStatus ports.CheckTxnStatusReply
	resolveLock    ports.ResolveLockReply
	heartBeat      ports.TxnHeartBeatReply
	pessimistic    ports.PessimisticRollbackReply
	secondaries    ports.CheckSecondaryLocksReply
	lock           ports.PessimisticLockReply
	scanLock       ports.ScanLockReply
	rawGet         ports.RawGetReply
	rawBatchGet    ports.RawBatchGetReply
	rawWrite       ports.RawWriteReply
	rawScan        ports.RawScanReply
	rawTTL         ports.RawGetKeyTTLReply
	rawCAS         ports.RawCompareAndSwapReply
	coprocessor    ports.CoprocessorReply

	pairs []ports.Pair
	// lastVerb is the verb of the current reply, or VerbNone if there is none.
	lastVerb ports.Verb
}

// maxKeptPairs is the maximum capacity of a pair list that the decoder keeps for reuse.
const maxKeptPairs = 1024

// Forget removes all references to the last reply's memory.
func (d *Decoder) Forget() {
	// Fast path: for the most frequent replies, clear only their own struct.
	last := d.lastVerb
	d.lastVerb = ports.VerbNone
	switch last {
	case ports.VerbNone:
		return
	case ports.VerbGet:
		d.get = ports.GetReply{}
		return
	case ports.VerbRawGet:
		d.rawGet = ports.RawGetReply{}
		return
	case ports.VerbPrewrite:
		d.prewrite = ports.PrewriteReply{}
		return
	case ports.VerbCommit:
		d.commit = ports.CommitReply{}
		return
	default:
	}
	pairs := d.pairs
	if cap(pairs) > maxKeptPairs {
		pairs = nil
	}
	clear(pairs)
	*d = Decoder{pairs: pairs[:0]}
}

// Decode decodes the reply to a request of the given verb. The error is [ErrMalformed].
func (d *Decoder) Decode(verb ports.Verb, body []byte) (ports.Reply, error) {
	d.Forget()
	d.lastVerb = verb
	decode := codecOf(verb).decodeReply
	if decode == nil {
		return nil, malformed("reply to an unknown command")
	}
	reply, err := decode(d, body)
	if err == nil && reply.Region() != nil {
		readIncompatible(reply.Region(), submessage(body, faultFieldOf(verb)))
	}
	return reply, err
}

// Own marks the last reply as Owned if it is the reply to a get, a batch get, a scan or a plan, whose data the
// client keeps. The caller must then not reuse the input bytes.
func (d *Decoder) Own() {
	switch d.lastVerb {
	case ports.VerbGet:
		d.get.Owned = true
	case ports.VerbBatchGet:
		d.batchGet.Owned = true
	case ports.VerbScan:
		d.scan.Owned = true
	case ports.VerbRawGet:
		d.rawGet.Owned = true
	case ports.VerbRawBatchGet:
		d.rawBatchGet.Owned = true
	case ports.VerbRawScan:
		d.rawScan.Owned = true
	case ports.VerbCoprocessor:
		d.coprocessor.Owned = true
	default:
	}
}

// Field numbers that several replies have in common.
const (
	fieldRegionError = 1
	fieldError       = 2
	fieldValue       = 3
	fieldNotFound    = 4
	fieldPairs       = 2
)

// decodePairs decodes a reply with pairs. errField is the number of its key error field, 0 if it has none.
func (d *Decoder) decodePairs(body []byte, hdr *ports.ReplyHeader, keyErr **ports.KeyError, errField uint32) error {
	d.pairs = d.pairs[:0]
	var f field
	var ok bool
	for len(body) > 0 {
		if rest := d.decodePlainPair(body); rest != nil {
			body = rest
			continue
		}
		if body, ok = f.next(body); !ok {
			return malformed("reply with pairs")
		}
		switch {
		case f.is(fieldRegionError):
			if err := setRegionError(hdr, f.bytes); err != nil {
				return err
			}
		case f.is(fieldPairs):
			d.pairs = append(d.pairs, ports.Pair{})
			if err := decodePair(&d.pairs[len(d.pairs)-1], f.bytes); err != nil {
				return err
			}
		case keyErr != nil && f.is(errField):
			if err := setKeyError(keyErr, f.bytes); err != nil {
				return err
			}
		case f.number <= fieldPairs || keyErr != nil && f.number == errField:
			return malformed("reply with pairs")
		}
	}
	return nil
}

// decodePlainPair is the fast path for a pair that has only a key and a value. It decodes the first field of body and
// returns the rest. It returns nil if the first field is anything else.
func (d *Decoder) decodePlainPair(body []byte) (rest []byte) {
	pair, rest, _ := cutBytesField(body, fieldPairs<<3|typeBytes)
	key, pair, _ := cutBytesField(pair, 2<<3|typeBytes)
	value, pair, plain := cutBytesField(pair, 3<<3|typeBytes)
	if !plain || key == nil || len(pair) > 0 {
		return nil
	}
	d.pairs = append(d.pairs, ports.Pair{Key: key, Value: value})
	return rest
}

func decodePair(p *ports.Pair, body []byte) error {
	var f field
	var ok bool
	for len(body) > 0 {
		if body, ok = f.next(body); !ok {
			return malformed("pair")
		}
		switch {
		case f.is(1):
			if err := setKeyError(&p.Err, f.bytes); err != nil {
				return err
			}
		case f.is(2):
			p.Key = f.bytes
		case f.is(3):
			p.Value = f.bytes
		case f.number == 4 && f.kind == typeVarint:
			p.CommitTS = ports.Timestamp(f.value)
		case f.number <= 4:
			return malformed("pair")
		}
	}
	if p.Value == nil && p.Err == nil {
		p.Value = []byte{}
	}
	return nil
}

// varints maps the field numbers of a reply's varint fields to their destination variables. Unused entries have the
// field number 0.
type varints [2]struct {
	number uint32
	to     *uint64
}

// store saves the value of f if f is one of the listed fields. It returns false if a listed field has the wrong wire
// type.
func (n *varints) store(f *field) bool {
	for i := range n {
		if n[i].number == f.number {
			if f.kind != typeVarint {
				return false
			}
			*n[i].to = f.value
		}
	}
	return true
}

// decodeTxn decodes a reply that consists of a region error, key errors and varint fields. A single key error is stored
// in *one. If the parameter one is nil, key errors are appended to *many.
func decodeTxn(body []byte, hdr *ports.ReplyHeader, one **ports.KeyError, many *[]ports.KeyError, n varints) error {
	var f field
	var ok bool
	for len(body) > 0 {
		if body, ok = f.next(body); !ok || !n.store(&f) {
			return malformed("reply")
		}
		var err error
		switch {
		case f.is(fieldRegionError):
			err = setRegionError(hdr, f.bytes)
		case f.is(fieldError) && one != nil:
			err = setKeyError(one, f.bytes)
		case f.is(fieldError):
			var k *ports.KeyError
			if err = setKeyError(&k, f.bytes); err == nil {
				*many = append(*many, *k)
			}
		case f.number <= fieldError:
			err = malformed("reply")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func setRegionError(hdr *ports.ReplyHeader, body []byte) error {
	var e errorpb.Error
	if e.Unmarshal(body) != nil {
		return malformed("region error")
	}
	hdr.Fault = faultFromProto(&e)
	return nil
}

func setKeyError(to **ports.KeyError, body []byte) error {
	var e kvrpcpb.KeyError
	if !unmarshalNested(&e, nestedKeyError, body) {
		return malformed("key error")
	}
	k := keyErrorFromProto(&e)
	*to = &k
	return nil
}

func regionErrorOrNil(e *errorpb.Error) *ports.RegionFault {
	if e == nil {
		return nil
	}
	return faultFromProto(e)
}

func keyErrorOrNil(e *kvrpcpb.KeyError) *ports.KeyError {
	if e == nil {
		return nil
	}
	k := keyErrorFromProto(e)
	return &k
}
