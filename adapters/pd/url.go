package pd

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/tikvx/tikvx/ports/redact"
)

// URL describes a cluster: tikv://pd1:2379,pd2:2379?keyspace=app&ca=ca.pem&cert=client.pem&key=client.key
type URL struct {
	// Endpoints are PD's addresses, each as host:port.
	Endpoints []string
	// Keyspace is the name of a keyspace; CA, Cert and Key are paths of PEM files. Each is empty if it is not given.
	Keyspace, CA, Cert, Key string
}

const urlScheme = "tikv://"

// IsURL reports whether a text begins with the scheme of a [URL].
func IsURL(s string) bool {
	return len(s) >= len(urlScheme) && strings.EqualFold(s[:len(urlScheme)], urlScheme)
}

// ParseURL parses a [URL]. It also accepts the parameters of client-go's config.ParsePath: keyspaceName, which means
// keyspace, and disableGC and cluster, which have no effect. An error contains no password, and no value of a
// parameter.
func ParseURL(s string) (URL, error) {
	if s = strings.TrimSpace(s); !IsURL(s) {
		return URL{}, errors.New("does not begin with " + urlScheme)
	}
	// Split the URL by hand: net/url parses an endpoint list as one host, and fails on several IPv6 addresses.
	hosts, query, _ := strings.Cut(s[len(urlScheme):], "?")
	hosts, path, _ := strings.Cut(hosts, "/")
	endpoints, err := addressesOf([]string{hosts}, false)
	switch {
	case strings.Contains(s, "@") && (err != nil || path != ""): // a password may contain "?" and "/"
		return URL{}, errors.New("has a user name or a malformed endpoint; write each endpoint as host:port")
	case strings.Contains(s, "#"):
		return URL{}, errors.New("has a fragment; write # as %23")
	case path != "":
		return URL{}, errors.New("has a path; put parameters after a question mark, as in tikv://pd:2379?keyspace=app")
	case hosts == "":
		return URL{}, ErrNoEndpoint
	case err != nil:
		return URL{}, err
	}
	u := URL{Endpoints: endpoints}
	if err := u.parseQuery(query); err != nil {
		return URL{}, err
	}
	return u, nil
}

// parseQuery parses the URL's query parameters into u, and checks that they are consistent.
func (u *URL) parseQuery(query string) error {
	given := map[string]string{}
	for pair := range strings.SplitSeq(query, "&") {
		if pair == "" {
			continue
		}
		name, escaped, _ := strings.Cut(pair, "=")
		value, err := url.QueryUnescape(escaped)
		if err != nil {
			return fmt.Errorf("parameter %q has a malformed escape; write %% as %%25", redact.Text(name))
		}
		if _, repeated := given[name]; repeated {
			return fmt.Errorf("parameter %q is repeated", name)
		}
		given[name] = value
		if err := u.set(name, value); err != nil {
			return err
		}
	}
	if name, ok := given["keyspaceName"]; ok {
		if u.Keyspace != "" && u.Keyspace != name {
			return errors.New(`parameters "keyspace" and "keyspaceName" differ`)
		}
		u.Keyspace = name
	}
	switch {
	case (u.Cert == "") != (u.Key == ""):
		return errors.New(`parameters "cert" and "key" need each other`)
	case u.Cert != "" && u.CA == "":
		return errors.New(`parameters "cert" and "key" need "ca"`)
	}
	return nil
}

// set validates and stores one parameter. An empty value is an error, so that an unset shell variable cannot silently
// disable TLS or drop the keyspace. Only client-go's parameters may be empty.
func (u *URL) set(name, value string) error {
	switch name {
	case "keyspace":
		u.Keyspace = value
	case "ca":
		u.CA = value
	case "cert":
		u.Cert = value
	case "key":
		u.Key = value
	case "disableGC":
		if value != "" && !strings.EqualFold(value, "true") && !strings.EqualFold(value, "false") {
			return errors.New(`parameter "disableGC" is neither true nor false`)
		}
		return nil
	case "keyspaceName", "cluster":
		return nil
	default:
		return fmt.Errorf("parameter %q is unknown; the parameters are keyspace, ca, cert and key", redact.Text(name))
	}
	if value == "" {
		return fmt.Errorf("parameter %q is empty", name)
	}
	return nil
}
