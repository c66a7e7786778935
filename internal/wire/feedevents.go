package wire

import (
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/pingcap/kvproto/pkg/errorpb"

	"github.com/tikvx/tikvx/ports"
)

// Field numbers of ChangeDataEvent, Event, Event.Row, ResolvedTs and Error (cdcpb.proto).
const (
	messageEvents, messageResolved = 1, 2

	eventRegion, eventRows, eventError, eventResolved, eventRequest = 1, 3, 5, 6, 7

	rowStartTS, rowCommitTS, rowKind, rowOp, rowKey, rowValue, rowPrevious = 1, 2, 3, 4, 5, 6, 7

	resolvedRegions, resolvedTS, resolvedRequest = 1, 2, 3

	errorNotLeader, errorRegionNotFound, errorEpochNotMatch, errorDuplicate = 1, 2, 3, 4
	errorCompatibility, errorClusterID, errorServerIsBusy, errorCongested   = 5, 6, 7, 8
)

// The values of Event.Row.OpType.
const opPut, opDelete = 1, 2

// FeedDecoder decodes one message of a change feed at a time into reusable memory. It is not safe for concurrent use.
type FeedDecoder struct {
	reply ports.FeedReply
	// rows holds the rows of all events.
	rows []ports.FeedRow
}

// maxKeptRows is the maximum capacity of the lists that a FeedDecoder keeps for reuse.
const maxKeptRows = 8192

// Forget removes all references to the last message's memory.
func (d *FeedDecoder) Forget() {
	if max(cap(d.rows), cap(d.reply.Events)) > maxKeptRows {
		*d = FeedDecoder{}
	}
	clear(d.rows)
	clear(d.reply.Events)
	d.rows, d.reply.Events = d.rows[:0], d.reply.Events[:0]
}

// Decode decodes a message. The reply is valid until the next call of Decode or Forget, and its keys and values alias
// body. Events without a [ports.FeedEventKind] are left out. The error is [ErrMalformed].
func (d *FeedDecoder) Decode(body []byte) (*ports.FeedReply, error) {
	d.Forget()
	var f field
	for ok := true; len(body) > 0; {
		switch body, ok = f.next(body); {
		case !ok:
		case f.is(messageEvents):
			ok = d.decodeEvent(f.bytes)
		case f.is(messageResolved):
			ok = d.decodeResolved(f.bytes)
		default:
			ok = f.number > messageResolved
		}
		if !ok {
			return nil, malformed("message of a change feed")
		}
	}
	return &d.reply, nil
}

// isNumber reports whether f is a varint field with the given number.
func (f *field) isNumber(number uint32) bool { return f.number == number && f.kind == typeVarint }

func (d *FeedDecoder) decodeEvent(body []byte) bool {
	var e ports.FeedEvent
	var f field
	first, known := len(d.rows), false
	for ok := true; len(body) > 0; {
		switch body, ok = f.next(body); {
		case !ok:
		case f.isNumber(eventRegion):
			e.Region = ports.RegionID(f.value)
		case f.isNumber(eventRequest):
			e.Request = f.value
		case f.is(eventRows):
			e.Kind, known, ok = ports.FeedRows, true, d.decodeRows(f.bytes)
		case f.is(eventError):
			known, ok = true, decodeFeedError(&e, f.bytes)
		case f.isNumber(eventResolved):
			e.Kind, e.Resolved, known = ports.FeedResolved, ports.Timestamp(f.value), true
		default:
			ok = f.number != eventRegion && f.number != eventRows && (f.number < eventError || f.number > eventRequest)
		}
		if !ok {
			return false
		}
	}
	if last := len(d.rows); last > first {
		e.Rows = d.rows[first:last:last] // stays valid if d.rows grows into new memory
	}
	if known {
		d.reply.Events = append(d.reply.Events, e)
	}
	return true
}

func (d *FeedDecoder) decodeRows(body []byte) bool {
	var f field
	for ok := true; len(body) > 0; {
		if body, ok = f.next(body); ok && f.number == 1 {
			d.rows = append(d.rows, ports.FeedRow{})
			ok = f.kind == typeBytes && decodeRow(&d.rows[len(d.rows)-1], f.bytes)
		}
		if !ok {
			return false
		}
	}
	return true
}

func decodeRow(row *ports.FeedRow, body []byte) bool {
	var f field
	for ok := true; len(body) > 0; {
		switch body, ok = f.next(body); {
		case !ok:
			return false
		case f.isNumber(rowStartTS):
			row.StartTS = ports.Timestamp(f.value)
		case f.isNumber(rowCommitTS):
			row.CommitTS = ports.Timestamp(f.value)
		case f.isNumber(rowKind):
			row.Kind = ports.RowUnknown
			if f.value <= uint64(ports.RowInitialized) {
				row.Kind = ports.RowKind(f.value) // ports.RowKind has the same numbers as cdcpb
			}
		case f.isNumber(rowOp):
			row.Deleted = f.value == opDelete
		case f.is(rowKey):
			row.Key = f.bytes
		case f.is(rowValue):
			row.Value = f.bytes
		case f.is(rowPrevious):
			row.Previous = f.bytes
		case f.number <= rowPrevious:
			return false
		}
	}
	return true
}

// decodeResolved appends one event for each region. The list of regions may be packed or not.
func (d *FeedDecoder) decodeResolved(body []byte) bool {
	first, common := len(d.reply.Events), ports.FeedEvent{Kind: ports.FeedResolved}
	add := func(region uint64) {
		d.reply.Events = append(d.reply.Events, ports.FeedEvent{Region: ports.RegionID(region)})
	}
	valid := eachField(body, func(f *field) bool {
		switch {
		case f.isNumber(resolvedRegions):
			add(f.value)
		case f.is(resolvedRegions):
			for list := f.bytes; len(list) > 0; {
				region, n := binary.Uvarint(list)
				if n <= 0 {
					return false
				}
				add(region)
				list = list[n:]
			}
		case f.isNumber(resolvedTS):
			common.Resolved = ports.Timestamp(f.value)
		case f.isNumber(resolvedRequest):
			common.Request = f.value
		default:
			return f.number > resolvedRequest
		}
		return true
	})
	for i := first; i < len(d.reply.Events); i++ {
		common.Region = d.reply.Events[i].Region
		d.reply.Events[i] = common
	}
	return valid
}

// decodeFeedError sets the kind of an event, and its fault or text.
func decodeFeedError(e *ports.FeedEvent, body []byte) bool {
	var region errorpb.Error
	kind, text := ports.FeedRegionError, ""
	valid := eachField(body, func(f *field) bool {
		switch {
		case f.is(errorNotLeader):
			region.NotLeader = new(errorpb.NotLeader)
			return region.NotLeader.Unmarshal(f.bytes) == nil
		case f.is(errorRegionNotFound):
			region.RegionNotFound = new(errorpb.RegionNotFound)
		case f.is(errorEpochNotMatch):
			region.EpochNotMatch = new(errorpb.EpochNotMatch)
			return region.EpochNotMatch.Unmarshal(f.bytes) == nil
		case f.is(errorServerIsBusy):
			region.ServerIsBusy = new(errorpb.ServerIsBusy)
			return region.ServerIsBusy.Unmarshal(f.bytes) == nil
		case f.is(errorDuplicate):
			kind = ports.FeedDuplicate
		case f.is(errorCongested):
			kind = ports.FeedCongested
		case f.is(errorCompatibility) && string(firstField(f.bytes).bytes) == tooOldVersion:
			kind = ports.FeedTooOld
		case f.is(errorCompatibility):
			kind, text = ports.FeedIncompatible, requiredVersionText+ports.Redact(string(firstField(f.bytes).bytes))
		case f.is(errorClusterID):
			kind, text = ports.FeedOtherCluster, fmt.Sprint(otherClusterText, firstField(f.bytes).value)
		}
		return true
	})
	e.Kind, e.Text = kind, text
	if kind == ports.FeedRegionError {
		e.Fault = faultFromProto(&region)
	}
	return valid
}

// The beginnings of the texts of [ports.FeedIncompatible] and [ports.FeedOtherCluster].
const (
	requiredVersionText = "the store requires version "
	otherClusterText    = "the store belongs to cluster "
)

// tooOldVersion encodes [ports.FeedTooOld], for which cdcpb has no error. The event is sent as a compatibility error
// with this text as the required version. Other clients treat a compatibility error as final.
const tooOldVersion = "none: the checkpoint is from before the cluster's data"

// firstField returns the field with the number 1, or the zero field if the message has none.
func firstField(body []byte) (first field) {
	eachField(body, func(f *field) bool {
		if f.number == 1 {
			first = *f
		}
		return true
	})
	return first
}

// FeedMessages encodes the events of a store of the given cluster as messages, in order. Like TiKV, it sends resolved
// timestamps in separate messages. Adjacent regions with the same request ID and resolved timestamp share a message.
func FeedMessages(cluster uint64, events []ports.FeedEvent) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := events; len(rest) > 0; {
			var body []byte
			if first := rest[0]; first.Kind == ports.FeedResolved {
				for ; len(rest) > 0 && sharesResolved(&rest[0], &first); rest = rest[1:] {
					body = binary.AppendUvarint(body, uint64(rest[0].Region))
				}
				body = appendNumber(appendBytes(nil, resolvedRegions, body), resolvedTS, uint64(first.Resolved))
				body = appendBytes(nil, messageResolved, appendNumber(body, resolvedRequest, first.Request))
			} else {
				for ; len(rest) > 0 && rest[0].Kind != ports.FeedResolved; rest = rest[1:] {
					body = appendBytes(body, messageEvents, encodeFeedEvent(cluster, &rest[0]))
				}
			}
			if !yield(body) {
				return
			}
		}
	}
}

func sharesResolved(a, b *ports.FeedEvent) bool {
	return a.Kind == b.Kind && a.Request == b.Request && a.Resolved == b.Resolved
}

func encodeFeedEvent(cluster uint64, e *ports.FeedEvent) []byte {
	event := appendNumber(appendNumber(nil, eventRegion, uint64(e.Region)), eventRequest, e.Request)
	if e.Kind != ports.FeedRows {
		return appendBytes(event, eventError, encodeFeedError(cluster, e))
	}
	var rows, row []byte
	for i := range e.Rows {
		row = appendRow(row[:0], &e.Rows[i])
		rows = appendBytes(rows, 1, row)
	}
	return appendBytes(event, eventRows, rows)
}

func appendRow(dst []byte, r *ports.FeedRow) []byte {
	dst = appendNumber(appendNumber(dst, rowStartTS, uint64(r.StartTS)), rowCommitTS, uint64(r.CommitTS))
	dst = appendNumber(dst, rowKind, uint64(r.Kind))
	switch {
	case r.Deleted:
		dst = appendNumber(dst, rowOp, opDelete)
	case r.Kind == ports.RowPrewrite, r.Kind == ports.RowCommit, r.Kind == ports.RowCommitted:
		dst = appendNumber(dst, rowOp, opPut)
	}
	for i, b := range [...][]byte{r.Key, r.Value, r.Previous} {
		if len(b) > 0 {
			dst = appendBytes(dst, rowKey+uint32(i), b)
		}
	}
	return dst
}

// apiVersion is the version that TiKV names when it rejects the API of a registration (components/cdc/src/endpoint.rs).
const apiVersion = "6.2.0"

func encodeFeedError(cluster uint64, e *ports.FeedEvent) []byte {
	region := appendNumber(nil, 1, uint64(e.Region))
	switch e.Kind {
	case ports.FeedCongested:
		return appendBytes(nil, errorCongested, region)
	case ports.FeedDuplicate:
		return appendBytes(nil, errorDuplicate, region)
	case ports.FeedIncompatible:
		return appendBytes(nil, errorCompatibility, appendBytes(nil, 1, []byte(apiVersion)))
	case ports.FeedTooOld:
		return appendBytes(nil, errorCompatibility, appendBytes(nil, 1, []byte(tooOldVersion)))
	case ports.FeedOtherCluster:
		return appendBytes(nil, errorClusterID, appendNumber(nil, 1, cluster))
	case ports.FeedRegionError, ports.FeedRows, ports.FeedResolved:
	}
	switch m := faultToProto(e.Fault); {
	case m.NotLeader != nil:
		m.NotLeader.RegionId = uint64(e.Region)
		return appendBytes(nil, errorNotLeader, appendMessage(nil, m.NotLeader))
	case m.EpochNotMatch != nil:
		return appendBytes(nil, errorEpochNotMatch, appendMessage(nil, m.EpochNotMatch))
	case m.ServerIsBusy != nil:
		m.ServerIsBusy.Reason = e.Fault.Text
		return appendBytes(nil, errorServerIsBusy, appendMessage(nil, m.ServerIsBusy))
	}
	return appendBytes(nil, errorRegionNotFound, region) // as TiKV reports all other errors
}
