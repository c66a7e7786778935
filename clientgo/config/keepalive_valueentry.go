//go:build valueentry

package config

// keepaliveSeconds is the type of the keepalive timeout in later versions of client-go.
type keepaliveSeconds = float64
