// Package config holds the process-wide settings of client-go's API. A client reads them when it is created, and a
// transaction when it begins.
package config

import (
	"sync/atomic"
	"time"
)

// Config is the process-wide configuration.
type Config struct {
	TiKVClient TiKVClient
	PDClient   PDClient
	// Security names the TLS files of transactional clients. A raw client takes its own as an argument.
	Security Security
	// EnableForwarding sends the requests for an unreachable leader through another store.
	EnableForwarding bool
	// EnableAsyncCommit and Enable1PC are the defaults for each transaction's SetEnableAsyncCommit and SetEnable1PC.
	EnableAsyncCommit, Enable1PC bool
	// CommitterConcurrency is ignored: the client adapts the concurrency of a commit to the stores.
	CommitterConcurrency int
}

// TiKVClient configures the connections to stores.
type TiKVClient struct {
	// GrpcConnectionCount is the maximum number of connections to a store. The client opens them as it needs them, and
	// never more than 64.
	GrpcConnectionCount uint `toml:"grpc-connection-count" json:"grpc-connection-count"`
	// GrpcKeepAliveTime and GrpcKeepAliveTimeout are the interval and the timeout of HTTP/2 pings, in seconds.
	GrpcKeepAliveTime    uint             `toml:"grpc-keepalive-time" json:"grpc-keepalive-time"`
	GrpcKeepAliveTimeout keepaliveSeconds `toml:"grpc-keepalive-timeout" json:"grpc-keepalive-timeout"`
	// GrpcCompressionType is "none" or "gzip".
	GrpcCompressionType string `toml:"grpc-compression-type" json:"grpc-compression-type"`

	// The other fields tune client-go's batches or TiDB's encoding, and are ignored.
	MaxBatchSize      uint          `toml:"max-batch-size" json:"max-batch-size"`
	OverloadThreshold uint          `toml:"overload-threshold" json:"overload-threshold"`
	MaxBatchWaitTime  time.Duration `toml:"max-batch-wait-time" json:"max-batch-wait-time"`
	BatchWaitSize     uint          `toml:"batch-wait-size" json:"batch-wait-size"`
	EnableChunkRPC    bool          `toml:"enable-chunk-rpc" json:"enable-chunk-rpc"`
}

// PDClient configures the connections to PD.
type PDClient struct {
	// PDServerTimeout limits one request to PD, in seconds.
	PDServerTimeout uint `toml:"pd-server-timeout" json:"pd-server-timeout"`
}

// DefaultConfig returns client-go's defaults.
func DefaultConfig() Config {
	return Config{TiKVClient: DefaultTiKVClient(), PDClient: DefaultPDClient(), CommitterConcurrency: 128}
}

// DefaultTiKVClient returns client-go's defaults for stores.
func DefaultTiKVClient() TiKVClient {
	return TiKVClient{
		GrpcConnectionCount: 4, GrpcKeepAliveTime: 10, GrpcKeepAliveTimeout: 3, GrpcCompressionType: "none",
		MaxBatchSize: 128, OverloadThreshold: 200, BatchWaitSize: 8, EnableChunkRPC: true,
	}
}

// DefaultPDClient returns client-go's defaults for PD.
func DefaultPDClient() PDClient { return PDClient{PDServerTimeout: 3} }

// global is nil until the configuration is first used.
var global atomic.Pointer[Config]

// GetGlobalConfig returns the current configuration. Change it with [UpdateGlobal].
func GetGlobalConfig() *Config {
	if global.Load() == nil {
		defaults := DefaultConfig()
		global.CompareAndSwap(nil, &defaults)
	}
	return global.Load()
}

// StoreGlobalConfig replaces the configuration.
func StoreGlobalConfig(c *Config) { global.Store(c) }

// UpdateGlobal replaces the configuration with a copy that change has edited. restore puts the previous one back.
func UpdateGlobal(change func(conf *Config)) (restore func()) {
	previous := GetGlobalConfig()
	edited := *previous
	change(&edited)
	StoreGlobalConfig(&edited)
	return func() { StoreGlobalConfig(previous) }
}
