package wire

// ForwardedHost is the key of gRPC metadata that makes a store pass a call or a stream on. Its value is the address of
// the store that is to serve it (tikv: src/server/proxy.rs).
const ForwardedHost = "tikv-forwarded-host"
