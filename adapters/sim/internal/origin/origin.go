// Package origin rejects the requests that web pages of other sites send to the HTTP ports of a served cluster, which
// have no authentication. Such a page can make a browser send requests directly to a port. It can also use DNS
// rebinding: its own host name is made to resolve to the cluster's address, so that its requests look same-origin.
package origin

import (
	"errors"
	"net"
	"net/http"
	"strings"
)

// Guard checks the requests to one port.
type Guard struct {
	// Hosts lists the host names that are allowed in addition to localhost and loopback addresses.
	Hosts []string
	// TLS is set if the port's URLs begin with https.
	TLS bool
	// Page is the path to which other sites may link, or "".
	Page string
}

// Check returns the reason for refusing a request, or nil.
func (g *Guard) Check(r *http.Request) error {
	switch {
	case !g.allowsHost(r.Host):
		return errors.New("the Host is neither localhost, a loopback address nor the advertised host")
	case g.isCrossOrigin(r):
		return errors.New("requests from another origin are rejected")
	}
	return nil
}

// FromBrowser reports whether a request has a header that browsers add and pages cannot remove. Browsers send Origin
// with every method but GET and HEAD (Fetch standard: "append a request Origin header").
func FromBrowser(r *http.Request) bool {
	return r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != ""
}

// allowsHost checks a Host header. Any port is allowed, because the port may be mapped.
func (g *Guard) allowsHost(header string) bool {
	host, _, err := net.SplitHostPort(header)
	if err != nil {
		host = strings.TrimSuffix(strings.TrimPrefix(header, "["), "]")
	}
	for _, allowed := range g.Hosts {
		if allowed != "" && strings.EqualFold(host, allowed) {
			return true
		}
	}
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// isCrossOrigin reports whether a browser sends a request on behalf of another origin.
func (g *Guard) isCrossOrigin(r *http.Request) bool {
	own := "http://" + r.Host
	if g.TLS {
		own = "https://" + r.Host
	}
	if origin := r.Header.Get("Origin"); origin != "" && !strings.EqualFold(origin, own) {
		return true
	}
	site := r.Header.Get("Sec-Fetch-Site")
	followsLink := r.Method == http.MethodGet && r.URL.Path == g.Page && r.Header.Get("Sec-Fetch-Mode") == "navigate"
	return site != "" && site != "same-origin" && site != "none" && !followsLink
}
