package wire

import "github.com/tikvx/tikvx/ports"

// service is the name of TiKV's gRPC service.
const service = "/tikvpb.Tikv/"

// BatchCommands is the method of the stream on which most requests are sent.
const BatchCommands = service + "BatchCommands"

// methods has the full gRPC method name of each verb. The names are built once, so that a call does not allocate.
var methods = func() (names [ports.Verbs]string) {
	for v := range names {
		if method := ports.Verb(v).Command().Method; method != "" {
			names[v] = service + method
		}
	}
	return names
}()

// Method returns the full gRPC method name for a unary call of the verb.
func Method(v ports.Verb) string { return methods[v] }

// VerbOf returns the verb of a full gRPC method name, or false if there is none.
func VerbOf(method string) (ports.Verb, bool) {
	for v, name := range methods {
		if name == method && name != "" {
			return ports.Verb(v), true
		}
	}
	return ports.VerbNone, false
}

// Batchable reports whether BatchCommands has a command for the verb.
func Batchable(v ports.Verb) bool { return v.Command().Batch != 0 }

// verbsByField maps BatchCommands field numbers to verbs.
var verbsByField = func() (verbs [64]ports.Verb) {
	for v := range ports.Verb(ports.Verbs) {
		if number := v.Command().Batch; number != 0 {
			verbs[number] = v
		}
	}
	return verbs
}()

// verbOfField returns the verb of a BatchCommands field number, or false if there is none.
func verbOfField(field uint32) (ports.Verb, bool) {
	if int(field) >= len(verbsByField) || verbsByField[field] == ports.VerbNone {
		return ports.VerbNone, false
	}
	return verbsByField[field], true
}
