package direct

import (
	"slices"
	"strings"
)

// tikvService is the prefix of the methods of TiKV's and TiFlash's main gRPC service.
const tikvService = "/tikvpb.Tikv/"

// onlyTiFlash reports whether a method must not be sent to a TiKV store.
func onlyTiFlash(method string) bool {
	return isOneOf(method,
		// TiKV panics (tikv: src/server/service/kv.rs: unimplemented!()).
		"KvImport", "BatchCoprocessor", "DispatchMPPTask", "CancelMPPTask", "EstablishMPPConnection",
		// TiKV has no handler.
		"IsAlive", "ReportMPPTaskStatus", "Compact", "GetTiFlashSystemTable", "tryAddLock", "tryMarkDelete",
		"EstablishDisaggTask", "CancelDisaggTask", "FetchDisaggPages", "GetDisaggConfig")
}

// takesStream reports whether the client's side of a method is a stream. BatchCommands could also carry an import
// command, at which TiKV panics.
func takesStream(method string) bool {
	return isOneOf(method, "BatchCommands", "Raft", "BatchRaft", "Snapshot", "TabletSnapshot")
}

// writesRepeatedly reports whether one request of a method can propose several writes, so that a region error can
// follow a successful write.
func writesRepeatedly(method string) bool {
	return isOneOf(method, "KvResolveLock", "KVPessimisticRollback", "KvFlashbackToVersion", "KvPrepareFlashbackToVersion",
		"RawCoprocessor")
}

// isForwarded reports whether a proxy store passes a request to a region on to its destination. It executes the other
// methods itself (tikv: src/server/service/kv.rs: forward_unary).
func isForwarded(method string) bool {
	return strings.HasPrefix(method, tikvService) &&
		!isOneOf(method, "RawCoprocessor", "KvFlashbackToVersion", "KvPrepareFlashbackToVersion", "CoprocessorStream")
}

func isOneOf(method string, names ...string) bool {
	name, ok := strings.CutPrefix(method, tikvService)
	return ok && slices.Contains(names, name)
}

// CheckMethod describes why a method can be sent to no store, or returns "". A valid name has the form
// "/package.Service/Method".
func CheckMethod(method string) string {
	rest, rooted := strings.CutPrefix(method, "/")
	service, name, _ := strings.Cut(rest, "/")
	switch {
	case method == "":
		return "no name"
	case !rooted || !isName(service) || !isName(name):
		return "the name does not have the form /package.Service/Method"
	case takesStream(method):
		return "it takes a stream of requests; only methods with one request can be called"
	}
	return ""
}

func isName(s string) bool {
	return s != "" && strings.Trim(s, "._0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz") == ""
}

// notTiFlash is the text of the failure for a method that only TiFlash may get.
const notTiFlash = "only TiFlash has this method, and the store is a TiKV"
