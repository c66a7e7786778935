package execute

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim/internal/message"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// API is the stores' API configuration, which determines the requests that they accept (TiKV: storage.api-version and
// storage.enable-ttl).
type API uint8

// The API configurations of a cluster.
const (
	// APIAny accepts both transactions and raw keys with a TTL. No real TiKV configuration does this.
	APIAny API = iota
	// APIV1 is TiKV's default. It rejects raw writes with a TTL. The simulated store also rejects RawGetKeyTTL, which
	// crashes a real store (src/storage/raw/store.rs: raw_get_key_ttl).
	APIV1
	// APIV1TTL is API version 1 with enable-ttl. Raw keys can have a TTL, and transactions are rejected.
	APIV1TTL
	// APIV2 is API version 2, with keyspaces and TTLs for raw keys. The first byte of a key is its key mode. APIV2 also
	// accepts TiDB's transactions, which use version 1.
	APIV2
	// APIs is the number of APIs.
	APIs
)

// String returns TiKV's name for the configuration, or "any".
func (a API) String() string {
	names := [APIs]string{APIAny: "any", APIV1: "V1", APIV1TTL: "V1ttl", APIV2: "V2"}
	return enum.Name(a, "API", names[:])
}

// rejectIfUnsupported sets an error in b if the API configuration does not allow the request, and reports whether it
// did. Stores check this before the region (src/storage/mod.rs: check_api_version, TtlNotEnabled).
func (a API) rejectIfUnsupported(version ports.APIVersion, req ports.Request, b *message.Reply) bool {
	verb := req.Verb()
	switch {
	case a == APIAny:
	case !a.acceptsVersion(version, verb.Raw()):
		name, requested := verb.Command().Name, min(version, ports.API2)
		return b.Refuse(
			fmt.Sprintf("Error(ApiVersionNotMatched { cmd: %s, storage_api_version: %s, req_api_version: %s })",
				name, a, requested),
			fmt.Sprintf("Api version in request does not match with TiKV storage, cmd: %s, storage: %s, request: %s",
				name, a, requested))
	case a == APIV2 && !matchesKeyMode(version, req):
		return b.Refuse(fmt.Sprintf("Error(InvalidKeyMode { cmd: %s, storage_api_version: V2 })", verb.Command().Name),
			fmt.Sprintf("Key mode mismatched with the request mode, cmd: %s, storage: V2", verb.Command().Name))
	case a == APIV1 && setsTTL(req):
		return b.Refuse("", "ttl is not enabled, but get put request with ttl")
	case a == APIV1 && verb == ports.VerbRawGetKeyTTL:
		return b.Refuse("", "get ttl on non-ttl store")
	}
	return false
}

// acceptsVersion reports whether a store accepts raw or transactional requests with the given API version.
func (a API) acceptsVersion(version ports.APIVersion, raw bool) bool {
	switch version {
	case ports.API1:
		return a == APIV1 || a == APIV1TTL && raw || a == APIV2 && !raw
	case ports.API2:
		return a == APIV2
	case ports.API1TTL:
	}
	return false
}

// matchesKeyMode reports whether all keys and ranges of a request have the prefix that API v2 requires: "r" for raw
// keys, "x" for transactional keys, and "m" or "t" for TiDB's version 1 requests (components/api_version/src/api_v2.rs:
// parse_key_mode, parse_range_mode).
func matchesKeyMode(version ports.APIVersion, req ports.Request) bool {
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

// setsTTL reports whether a request writes a raw key with a TTL.
func setsTTL(req ports.Request) bool {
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
