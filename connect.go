package tikvx

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/dial"
	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/app"
)

// connect makes the ports of a client on a real cluster: PD and TiKV over gRPC, and the
// clock of the process.
func connect(ctx context.Context, endpoints []string, c app.Connection) (app.Ports, error) {
	secure := dial.Security{TLS: c.TLSConfig}
	if c.TLS != nil {
		secure = dial.Security{CA: c.TLS.CA, Cert: c.TLS.Cert, Key: c.TLS.Key}
	}
	if _, err := secure.Config(); err != nil {
		return app.Ports{}, misuse("WithTLS", err)
	}
	timers := clock.New()
	placement, err := pd.Open(ctx, pd.Config{
		Endpoints: endpoints, CA: secure.CA, Cert: secure.Cert, Key: secure.Key, TLS: secure.TLS, Clock: timers,
		Logger: c.Logger, Dialer: c.Dialer, NoRawSyscalls: c.NoRawSyscalls,
	})
	if err != nil {
		timers.Close()
		return app.Ports{}, wrongEndpoint(err)
	}
	network := grpc.New(grpc.Config{
		ClusterID: placement.ClusterID(), CA: secure.CA, Cert: secure.Cert, Key: secure.Key, TLS: secure.TLS,
		Clock: timers, Dialer: c.Dialer, NoRawSyscalls: c.NoRawSyscalls,
	})
	return app.Ports{
		Network: network, Oracle: placement, Placement: placement, Timers: timers,
		Close: func() {
			network.Close()
			placement.Close()
			timers.Close()
		},
	}, nil
}

// wrongEndpoint turns an endpoint that was not tried into a misuse.
func wrongEndpoint(err error) error {
	var endpoint *pd.EndpointError
	switch {
	case errors.Is(err, pd.ErrNoEndpoint):
	case errors.As(err, &endpoint) && endpoint.Malformed:
	default:
		return err
	}
	return misuse("endpoints", err)
}

func misuse(argument string, err error) error {
	return &Error{Code: ErrMisuse, Op: "open", Outcome: Aborted, Argument: argument, Text: err.Error(), Err: err}
}
