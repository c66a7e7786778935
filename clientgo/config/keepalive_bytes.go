//go:build !valueentry

package config

// keepaliveSeconds is the type of the keepalive timeout in client-go v2.0.7.
type keepaliveSeconds = uint
