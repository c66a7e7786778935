package serve

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
	"strings"
)

// ErrConfig is returned by [Start] for an invalid [Config].
var ErrConfig = errors.New("serve: configuration")

// listen opens PD's listener, followed by one for each store.
func (cfg *Config) listen(stores int) (listeners []net.Listener, err error) {
	fixed, err := parsePorts(cfg.StorePorts, stores)
	if err != nil {
		return nil, fmt.Errorf("%w: store ports %q: %w", ErrConfig, cfg.StorePorts, err)
	}
	if !validHost(cfg.Advertise) {
		return nil, fmt.Errorf("%w: %q cannot be advertised: give a host name or an IP address that clients can reach, "+
			"without a port", ErrConfig, cfg.Advertise)
	}
	address := cmp.Or(cfg.PD, "127.0.0.1:0")
	pd, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("serve: %w", err)
	}
	listeners = []net.Listener{pd}
	host, port, _ := net.SplitHostPort(pd.Addr().String()) // a listener's address always has a host and a port
	_, requested, _ := net.SplitHostPort(address)          // Listen has accepted the address
	on := func(port int) (net.Listener, error) {
		return net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	}
	first, _ := strconv.Atoi(port)
	for i := range stores {
		var l net.Listener
		switch {
		case fixed != nil:
			l, err = on(fixed[i])
		case cfg.NextPorts && strings.Trim(requested, "0") != "":
			if l, err = on(first + 1 + i); err != nil {
				l, err = on(0)
			}
		default:
			l, err = on(0)
		}
		if err != nil {
			for _, l := range listeners {
				err = errors.Join(err, l.Close())
			}
			return nil, fmt.Errorf("serve: store %d: %w", i+1, err)
		}
		listeners = append(listeners, l)
	}
	return listeners, nil
}

// parsePorts parses [Config.StorePorts]. It returns nil for an empty list.
func parsePorts(list string, stores int) ([]int, error) {
	if list == "" {
		return nil, nil
	}
	var ports []int
	seen := map[int]bool{}
	for item := range strings.SplitSeq(list, ",") {
		from, to, isRange := strings.Cut(strings.TrimSpace(item), "-")
		if !isRange {
			to = from
		}
		first, errFirst := strconv.ParseUint(from, 10, 16)
		last, errLast := strconv.ParseUint(to, 10, 16)
		if errFirst != nil || errLast != nil || first > last || isRange && first == 0 {
			return nil, fmt.Errorf("%q is neither a port up to %d nor a range such as 20160-20162", item, math.MaxUint16)
		}
		for port := int(first); port <= int(last); port++ {
			if seen[port] {
				return nil, fmt.Errorf("port %d is listed twice", port)
			}
			ports, seen[port] = append(ports, port), port != 0
		}
	}
	if len(ports) != stores {
		return nil, fmt.Errorf("%d stores need %[1]d ports, not %d", stores, len(ports))
	}
	return ports, nil
}

// validHost reports whether a host is empty, a specific IP address or a plausible host name.
func validHost(host string) bool {
	if ip := net.ParseIP(strings.Trim(host, "[]")); ip != nil {
		return !ip.IsUnspecified()
	}
	return !strings.ContainsFunc(host, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune(".-_", r))
	})
}

// advertised returns the address under which clients reach a listener.
func (cfg *Config) advertised(l net.Listener) string {
	host, port, _ := net.SplitHostPort(l.Addr().String())
	return net.JoinHostPort(cmp.Or(strings.Trim(cfg.Advertise, "[]"), host), port)
}
