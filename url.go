package tikvx

import "github.com/tikvx/tikvx/adapters/pd"

// ParseURL returns the arguments of [Open] for a cluster that one string describes:
//
//	tikv://pd1:2379,pd2:2379,[fd00::3]:2379?keyspace=app&ca=ca.pem&cert=client.pem&key=client.key
//
// The parameter keyspace means [WithKeyspace]; ca, cert and key are the files of
// [WithTLS]. Values are escaped as in any URL. The parameters of client-go are accepted,
// too: keyspaceName means keyspace, and may be empty; disableGC and cluster have no
// effect, since a client collects garbage only when it is called to.
//
// A malformed endpoint, a user, a path, and a parameter that is unknown, repeated, empty
// or contradicts another one are [ErrMisuse]. ParseURL reads no file and sends nothing.
func ParseURL(s string) (endpoints []string, opts []ClientOption, err error) {
	u, err := pd.ParseURL(s)
	if err != nil {
		return nil, nil, misuse("URL", err)
	}
	if u.Keyspace != "" {
		opts = append(opts, WithKeyspace(u.Keyspace))
	}
	if u.CA != "" {
		opts = append(opts, WithTLS(TLS{CA: u.CA, Cert: u.Cert, Key: u.Key}))
	}
	return u.Endpoints, opts, nil
}
