package connect

import (
	"errors"
	"net/url"
	"strings"
)

// errURLList rejects an endpoint that is a whole cluster's URL, which client-go cannot connect to either.
var errURLList = errors.New("a tikv:// URL with several members cannot be used as an endpoint; " +
	"pass it to config.ParsePath")

// endpointsOf converts the PD endpoints that client-go accepts to those that tikvx does. client-go parses each as a URL
// and dials its host, whatever the other parts are. An endpoint that is no URL is left for tikvx to reject.
func endpointsOf(given []string) (endpoints []string, _ error) {
	for _, endpoint := range given {
		switch {
		case endpoint == "": // as from a list that ends with a comma
		case !strings.Contains(endpoint, ","):
			endpoints = append(endpoints, endpointOf(endpoint))
		case strings.HasPrefix(strings.ToLower(endpoint), "tikv://"):
			return nil, errURLList
		default: // tikvx splits the list
			endpoints = append(endpoints, endpoint)
		}
	}
	return endpoints, nil
}

// endpointOf returns the host and port of an endpoint. It keeps the scheme https, so that tikvx rejects that endpoint
// without a CA, where client-go would connect in plain text.
func endpointOf(endpoint string) string {
	text := endpoint
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return endpoint
	}
	address := u.Host
	if u.Hostname() == "" {
		address = "localhost:" + u.Port()
	}
	if u.Scheme == "https" {
		return "https://" + address
	}
	return address
}
