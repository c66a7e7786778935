package serve

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Clients choose the names of unsupported calls, so both their number and their length are limited.
const maxUnsupported, maxCallName = 256, 200

// unsupportedCalls records the distinct calls that the servers do not implement. It is safe for concurrent use.
type unsupportedCalls struct {
	// logger is nil if the calls are not logged.
	logger *slog.Logger

	mu    sync.Mutex
	names []string
}

// Unsupported returns the calls that clients have made and that the cluster does not implement, in the order of their
// first use: gRPC methods, HTTP methods with their paths, and commands of BatchCommands. It lists the first 256.
func (c *Cluster) Unsupported() []string {
	c.unsupported.mu.Lock()
	defer c.unsupported.mu.Unlock()
	return slices.Clone(c.unsupported.names)
}

// add records a call, and logs its first use.
func (u *unsupportedCalls) add(name string) {
	name = name[:min(len(name), maxCallName)]
	u.mu.Lock()
	first := len(u.names) < maxUnsupported && !slices.Contains(u.names, name)
	if first {
		u.names = append(u.names, name)
	}
	u.mu.Unlock()
	if first && u.logger != nil {
		u.logger.Warn("a client made a call that the simulated cluster does not implement", "call", name)
	}
}

// interceptors returns server options that record each call that ends with the code Unimplemented.
func (u *unsupportedCalls) interceptors() []grpc.ServerOption {
	check := func(method string, err error) error {
		if status.Code(err) == codes.Unimplemented {
			u.add(method)
		}
		return err
	}
	return []grpc.ServerOption{
		grpc.UnaryInterceptor(func(ctx context.Context, req any, i *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			resp, err := h(ctx, req)
			return resp, check(i.FullMethod, err)
		}),
		grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, i *grpc.StreamServerInfo, h grpc.StreamHandler) error {
			return check(i.FullMethod, h(srv, s))
		}),
	}
}

// rejectUnknown handles the methods of services that PD's server does not have.
func rejectUnknown(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	return status.Error(codes.Unimplemented, "the simulated PD has no "+method)
}

// ServeHTTP handles the HTTP requests for which a server has no handler.
func (u *unsupportedCalls) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	u.add(r.Method + " " + r.URL.Path)
	http.NotFound(w, r)
}
