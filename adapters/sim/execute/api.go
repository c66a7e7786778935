package execute

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim/message"
	"github.com/tikvx/tikvx/ports"
)

// API says which requests stores accept (TiKV: storage.api-version and storage.enable-ttl).
type API uint8

// The APIs of a cluster.
const (
	// APIAny accepts transactions and raw keys with a time to live side by side, which no TiKV does.
	APIAny API = iota
	// APIV1 is what TiKV does by default: it refuses raw writes with a time to live. A store that is asked for the time
	// to live of a key refuses this, too; a real one ends its process (src/storage/raw/store.rs: raw_get_key_ttl).
	APIV1
	// APIV1TTL is API version 1 with enable-ttl: raw keys can have a time to live, and transactions are refused.
	APIV1TTL
	// APIV2 is API version 2, with keyspaces and a time to live of raw keys: the first byte of a key says to whom it
	// belongs. It also accepts the transactions of TiDB, which have version 1.
	APIV2
	// APIs is the number of APIs.
	APIs
)

// refuses answers a request that the API of the cluster does not accept, and reports whether it has. Stores check this
// before they look at the region (src/storage/mod.rs: check_api_version, TtlNotEnabled).
func (a API) refuses(version ports.APIVersion, req ports.Request, b *message.Reply) bool {
	verb := req.Verb()
	switch {
	case a == APIAny:
	case !a.speaks(version, verb.Raw()):
		name, asked := verb.Command().Name, versionNames[min(version, ports.API2)]
		return b.Refuse(
			fmt.Sprintf("Error(ApiVersionNotMatched { cmd: %s, storage_api_version: %s, req_api_version: %s })",
				name, apiNames[a], asked),
			fmt.Sprintf("Api version in request does not match with TiKV storage, cmd: %s, storage: %s, request: %s",
				name, apiNames[a], asked))
	case a == APIV2 && !ofMode(version, req):
		return b.Refuse(fmt.Sprintf("Error(InvalidKeyMode { cmd: %s, storage_api_version: V2 })", verb.Command().Name),
			fmt.Sprintf("Key mode mismatched with the request mode, cmd: %s, storage: V2", verb.Command().Name))
	case a == APIV1 && wantsTTL(req):
		return b.Refuse("", "ttl is not enabled, but get put request with ttl")
	case a == APIV1 && verb == ports.VerbRawGetKeyTTL:
		return b.Refuse("", "get ttl on non-ttl store")
	}
	return false
}

var (
	apiNames     = [APIs]string{APIAny: "any", APIV1: "V1", APIV1TTL: "V1ttl", APIV2: "V2"}
	versionNames = [...]string{ports.API1: "V1", ports.API1TTL: "V1ttl", ports.API2: "V2"}
)

// speaks reports whether a store accepts requests of a version for raw keys or for transactions.
func (a API) speaks(version ports.APIVersion, raw bool) bool {
	switch version {
	case ports.API1:
		return a == APIV1 || a == APIV1TTL && raw || a == APIV2 && !raw
	case ports.API2:
		return a == APIV2
	case ports.API1TTL:
	}
	return false
}

// ofMode reports whether all keys of a request begin as those of its kind do in API v2: with "r" if they are raw, with
// "x" in transactions, and with "m" or "t" in those of TiDB, which have the first version
// (components/api_version/src/api_v2.rs: parse_key_mode, parse_range_mode).
func ofMode(version ports.APIVersion, req ports.Request) bool {
	prefixes := "x"
	switch {
	case req.Verb().Raw():
		prefixes = "r"
	case version == ports.API1:
		prefixes = "mt"
	}
	fits := func(key []byte) bool { return len(key) > 0 && strings.IndexByte(prefixes, key[0]) >= 0 }
	within := func(r ports.KeyRange) bool {
		return fits(r.Start) && len(r.End) > 0 && (r.End[0] == r.Start[0] || len(r.End) == 1 && r.End[0] == r.Start[0]+1)
	}
	keys := ports.KeysOf(req)
	return keys.All(fits) && ports.RangesOf(req).All(within)
}

// wantsTTL reports whether a request gives raw keys a time to live.
func wantsTTL(req ports.Request) bool {
	switch q := req.(type) {
	case *ports.RawPutRequest:
		return q.TTL != 0
	case *ports.RawBatchPutRequest:
		return slices.ContainsFunc(q.Pairs, func(kv ports.KV) bool { return kv.TTL != 0 })
	case *ports.RawCompareAndSwapRequest:
		return q.TTL != 0
	}
	return false
}
