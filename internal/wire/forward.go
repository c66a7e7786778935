package wire

// ForwardedHost is the gRPC metadata key that makes a store forward a call or a stream. Its value is the address of the
// target store (tikv: src/server/proxy.rs).
const ForwardedHost = "tikv-forwarded-host"
