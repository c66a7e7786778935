package wire

import (
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// The pinned kvproto lacks the fields of the transaction protocol version, so this file writes and reads them.

// txnProtocolVersion promises that the client handles IncompatibleRequest and shared locks
// (kvrpcpb.TxnProtocolVersion). A store that does not check versions ignores it.
const txnProtocolVersion = 2

// Field numbers of the context in a request, of the version in kvrpcpb.Context, and of its error in errorpb.Error.
const (
	fieldContext             = 1
	fieldTxnProtocolVersion  = 39
	fieldIncompatibleRequest = 23
)

// Field numbers in errorpb.IncompatibleRequest.
const (
	fieldIncompatibleText = 2
	fieldMinVersion       = 4
	fieldMaxVersion       = 5
)

// declareVersion adds the transaction protocol version to the encoded request in dst[start:], unless that is a raw
// request or has no context.
func declareVersion(dst []byte, start int, verb ports.Verb) []byte {
	if verb.Raw() || verb == ports.VerbStoreSafeTS {
		return dst
	}
	var buf [3]byte
	return extendField(dst, start, fieldContext, appendNumber(buf[:0], fieldTxnProtocolVersion, txnProtocolVersion))
}

// readIncompatible replaces f if the encoded region error from which it was decoded has the variant
// IncompatibleRequest. That variant takes precedence over all others except UndeterminedResult.
func readIncompatible(f *ports.RegionFault, regionError []byte) {
	variant := submessage(regionError, fieldIncompatibleRequest)
	if variant == nil || f.Kind == ports.FaultUndeterminedResult {
		return
	}
	text := firstNonEmpty(string(submessage(variant, fieldIncompatibleText)), f.Text)
	var values detailValues
	values.decode(regionError, fieldIncompatibleRequest)
	if lowest, highest := values[fieldMinVersion], values[fieldMaxVersion]; lowest != 0 || highest != 0 {
		text = fmt.Sprintf("the store admits versions %d to %d: %s", lowest, highest, text)
	}
	*f = ports.RegionFault{Kind: ports.FaultIncompatibleRequest, Text: text}
}

// writeIncompatible adds the variant IncompatibleRequest to the region error in the encoded reply dst[start:], if f is
// of that kind. faultField is the number of the region error's field.
func writeIncompatible(dst []byte, start int, faultField uint32, f *ports.RegionFault) []byte {
	if f == nil || f.Kind != ports.FaultIncompatibleRequest {
		return dst
	}
	return extendField(dst, start, faultField, appendBytes(nil, fieldIncompatibleRequest, nil))
}

// faultFieldOf returns the number of the region error's field in the reply to a verb.
func faultFieldOf(verb ports.Verb) uint32 {
	if verb == ports.VerbCoprocessor {
		return fieldPlanRegionError
	}
	return fieldRegionError
}
