package wire

import (
	"reflect"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// The lengths of the request source make the version lengthen the context's own length prefix.
func TestTransactionalRequestsDeclareTheProtocolVersion(t *testing.T) {
	for _, x := range exchanges() {
		declares := !x.verb.Raw() && reflect.ValueOf(x.request).Elem().FieldByName("Context").IsValid()
		for n := range 130 {
			hdr := ports.Header{RequestSource: strings.Repeat("s", n)}
			encoded := new(Encoder).Append([]byte("before"), 7, &hdr, ports.NewRequest(x.verb))
			body, ok := strings.CutPrefix(string(encoded), "before")
			require.True(t, ok)
			require.Equal(t, declares, strings.HasSuffix(string(submessage([]byte(body), 1)), "\xb8\x02\x02"), x.verb)
			got, err := DecodeRequest(x.verb, []byte(body))
			require.NoError(t, err, x.verb)
			if declares {
				require.Equal(t, hdr.RequestSource, got.Header.RequestSource, x.verb)
			}
		}
	}
}

func TestIncompatibleRequestPrecedesOtherVariants(t *testing.T) {
	// Reason 1, the message "no", and the versions: provided 2, min 3, max 4.
	const variant = "\xba\x01\x0c" + "\x08\x01" + "\x12\x02no" + "\x18\x02\x20\x03\x28\x04"
	incompatible := ports.RegionFault{Kind: ports.FaultIncompatibleRequest, Text: "the store admits versions 3 to 4: no"}
	for other, want := range map[*errorpb.Error]ports.RegionFault{
		{}: incompatible,
		{ServerIsBusy: &errorpb.ServerIsBusy{Reason: "txn_protocol_incompatible", BackoffMs: 5}}: incompatible,
		{NotLeader: &errorpb.NotLeader{}}:                   incompatible,
		{UndeterminedResult: &errorpb.UndeterminedResult{}}: {Kind: ports.FaultUndeterminedResult},
	} {
		regionError := append(marshal(t, other), variant...)
		for _, x := range exchanges() {
			if !reflect.ValueOf(x.response).Elem().FieldByName("RegionError").IsValid() {
				continue
			}
			reply, err := new(Decoder).Decode(x.verb, appendBytes(nil, faultFieldOf(x.verb), regionError))
			require.NoError(t, err, x.verb)
			require.Equal(t, &want, reply.Region(), x.verb)
		}
		reply, err := DecodeOpaque(ports.VerbOpaqueRead, 5, appendBytes(nil, 5, regionError))
		require.NoError(t, err)
		reply, err = DecodeOpaque(ports.VerbOpaqueRead, 5, AppendOpaqueReply(nil, 5, reply))
		require.NoError(t, err)
		require.Equal(t, &want, reply.Fault)
	}
}
