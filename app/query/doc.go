// Package query has the calls that query engines and cluster tools need, and that ordinary applications do not. They
// use the connections, the region cache, the retries, the hooks and the resource group of a client.
//
// Messages are encoded protocol buffers. The package neither imports their definitions nor reads them.
//
// Errors are those of package app. docs/query.md is the manual.
package query
