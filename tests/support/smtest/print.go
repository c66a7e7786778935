package smtest

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Value formats a value, typically of a type from package ports, on one line. Zero fields are omitted, byte strings are
// quoted, and nothing is redacted.
func Value(x any) string {
	var b strings.Builder
	writeValue(&b, reflect.ValueOf(x))
	return b.String()
}

func writeValue(b *strings.Builder, v reflect.Value) {
	if !v.IsValid() {
		b.WriteString("nil")
		return
	}
	if v.CanInterface() {
		switch x := v.Interface().(type) {
		case []byte:
			b.WriteString(quote(x))
			return
		case ports.RegionVersion:
			b.WriteString(Version(x))
			return
		case ports.Region:
			b.WriteString(FormatRegion(&x))
			return
		case ports.KeyRange:
			b.WriteString(quoteRange(x))
			return
		case time.Duration:
			b.WriteString(x.String())
			return
		}
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			b.WriteString("nil")
			return
		}
		writeValue(b, v.Elem())
	case reflect.Slice:
		b.WriteString("[")
		for i := range v.Len() {
			if i > 0 {
				b.WriteString(" ")
			}
			writeValue(b, v.Index(i))
		}
		b.WriteString("]")
	case reflect.Struct:
		b.WriteString(v.Type().Name())
		b.WriteString("{")
		first := true
		for i := range v.NumField() {
			if v.Field(i).IsZero() {
				continue
			}
			if !first {
				b.WriteString(" ")
			}
			first = false
			b.WriteString(v.Type().Field(i).Name + ":")
			writeValue(b, v.Field(i))
		}
		b.WriteString("}")
	case reflect.Bool:
		b.WriteString(strconv.FormatBool(v.Bool()))
	case reflect.String:
		b.WriteString(strconv.Quote(v.String()))
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		b.WriteString(strconv.FormatInt(v.Int(), 10))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		b.WriteString(strconv.FormatUint(v.Uint(), 10))
	default:
		fmt.Fprintf(b, "%v", v)
	}
}

func quote(key []byte) string {
	if key == nil {
		return "nil"
	}
	return strconv.Quote(string(key))
}

// quoteRange writes a range; open bounds are left out.
func quoteRange(r ports.KeyRange) string {
	bound := func(key []byte) string {
		if len(key) == 0 {
			return ""
		}
		return quote(key)
	}
	return "[" + bound(r.Start) + "," + bound(r.End) + ")"
}

// Version writes a region version as id:version.confver.
func Version(v ports.RegionVersion) string {
	return fmt.Sprintf("%d:%d.%d", v.ID, v.Epoch.Version, v.Epoch.ConfVer)
}

// FormatRegion writes a region in the form that ParseRegion reads.
func FormatRegion(r *ports.Region) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s [%s,%s)", Version(r.RegionVersion), r.Range.Start, r.Range.End)
	for _, p := range r.Peers {
		fmt.Fprintf(&b, " %d@%d", p.ID, p.Store)
		switch p.Role {
		case ports.RoleVoter:
		case ports.RoleLearner:
			b.WriteString("/learner")
		case ports.RoleIncomingVoter:
			b.WriteString("/incoming")
		case ports.RoleDemotingVoter:
			b.WriteString("/demoting")
		}
		if p.Witness {
			b.WriteString("/witness")
		}
		for _, down := range r.Down {
			if down == p.ID {
				b.WriteString("/down")
			}
		}
		if p.ID == r.Leader {
			b.WriteString("*")
		}
	}
	return b.String()
}

// ParseRegion reads a region: "2:7.3 [a,m) 21@1* 22@2 23@3/down" is region 2 at
// version 7 and conf_ver 3 with three peers, the first of which leads.
func ParseRegion(text string) (ports.Region, error) {
	var r ports.Region
	fields := strings.Fields(text)
	if len(fields) < 2 {
		return r, fmt.Errorf("region %q: want a version and a range", text)
	}
	var err error
	r.RegionVersion, err = ParseVersion(fields[0])
	if err != nil {
		return r, err
	}
	start, end, ok := strings.Cut(strings.Trim(fields[1], "[)"), ",")
	if !ok {
		return r, fmt.Errorf("region %q: want a range [a,b)", text)
	}
	r.Range = ports.KeyRange{Start: []byte(start), End: []byte(end)}
	for _, f := range fields[2:] {
		name, leads := strings.CutSuffix(f, "*")
		parts := strings.Split(name, "/")
		var p ports.Peer
		if _, err := fmt.Sscanf(parts[0], "%d@%d", &p.ID, &p.Store); err != nil {
			return r, fmt.Errorf("peer %q: %w", f, err)
		}
		for _, flag := range parts[1:] {
			switch flag {
			case "learner":
				p.Role = ports.RoleLearner
			case "incoming":
				p.Role = ports.RoleIncomingVoter
			case "demoting":
				p.Role = ports.RoleDemotingVoter
			case "witness":
				p.Witness = true
			case "down":
				r.Down = append(r.Down, p.ID)
			default:
				return r, fmt.Errorf("peer %q: unknown flag %q", f, flag)
			}
		}
		if leads {
			r.Leader = p.ID
		}
		r.Peers = append(r.Peers, p)
	}
	return r, nil
}

// ParseVersion parses the format that Version produces.
func ParseVersion(text string) (ports.RegionVersion, error) {
	var v ports.RegionVersion
	if _, err := fmt.Sscanf(text, "%d:%d.%d", &v.ID, &v.Epoch.Version, &v.Epoch.ConfVer); err != nil {
		return v, fmt.Errorf("region version %q: %w", text, err)
	}
	return v, nil
}

// formatInstant formats an instant as the time since the script began.
func formatInstant(at ports.Instant) string {
	if at == ports.Never {
		return "never"
	}
	return time.Duration(at).String()
}

var causeNames = [...]string{
	ports.CauseNone: "ok", ports.CauseTimeout: "timeout", ports.CauseConnection: "connection",
	ports.CauseClosed: "closed", ports.CauseMalformed: "malformed", ports.CauseRejected: "rejected",
	ports.CauseNotFound: "notfound", ports.CauseHung: "hung",
	ports.CauseUnimplemented: "unimplemented", ports.CauseOtherCluster: "othercluster",
}

func parseCause(text string) (ports.Cause, error) {
	for i, name := range causeNames {
		if name == text {
			return ports.Cause{Kind: ports.CauseKind(i)}, nil
		}
	}
	return ports.Cause{}, fmt.Errorf("unknown cause %q", text)
}

var factNames = [ports.FactKinds]string{
	ports.FactLeader: "leader", ports.FactEpoch: "epoch", ports.FactRegionGone: "region gone",
	ports.FactStoreFailed: "store failed", ports.FactStoreAlive: "store alive",
	ports.FactStoreMismatch: "store mismatch", ports.FactStoreBusy: "store busy",
	ports.FactTxn: "txn", ports.FactTimestamp: "timestamp", ports.FactStoreScore: "store score",
	ports.FactUnserved:  "unserved",
	ports.FactSilent:    "silent",
	ports.FactLocksLeft: "locks left",
	ports.FactValue:     "value",
}

// Fact writes a fact in one line.
func Fact(f *ports.Fact) string {
	rest := *f
	rest.Kind = 0
	return factNames[f.Kind] + " " + strings.TrimPrefix(Value(rest), "Fact")
}

// formatAsk formats a table lookup, without its waiter.
func formatAsk(a *ports.Ask) string {
	var b strings.Builder
	switch a.Kind {
	case ports.AskRegion:
		fmt.Fprintf(&b, "region of %s", quote(a.Key))
	case ports.AskRegionByEnd:
		fmt.Fprintf(&b, "region below %s", quote(a.Key))
	case ports.AskStore:
		fmt.Fprintf(&b, "store %d", a.Store)
	case ports.AskStoreAgain:
		fmt.Fprintf(&b, "store %d anew", a.Store)
	case ports.AskStoreBack:
		fmt.Fprintf(&b, "store %d to answer again", a.Store)
	case ports.AskSafePoint:
		b.WriteString("safe point")
	case ports.AskValue:
		b.WriteString(Value(a.Value))
	}
	if a.Until != nil {
		fmt.Fprintf(&b, " until %s", quote(a.Until))
	}
	if a.Newer != (ports.RegionVersion{}) {
		fmt.Fprintf(&b, " newer than %s", Version(a.Newer))
	}
	return b.String()
}

func formatQuery(q *ports.Query) string {
	var b strings.Builder
	switch q.Kind {
	case ports.QueryRegion:
		fmt.Fprintf(&b, "region of %s", quote(q.Key))
	case ports.QueryRegionByEnd:
		fmt.Fprintf(&b, "region below %s", quote(q.Key))
	case ports.QueryRegions:
		fmt.Fprintf(&b, "%d regions of %s", q.Limit, quoteRange(ports.KeyRange{Start: q.Key, End: q.End}))
	case ports.QueryStore:
		fmt.Fprintf(&b, "store %d", q.Store)
	case ports.QueryRegionByID:
		fmt.Fprintf(&b, "region %d", q.Region)
	case ports.QueryStores:
		b.WriteString("stores")
	}
	if q.Fresh {
		b.WriteString(", fresh")
	}
	return b.String()
}

// formatHeader formats a request's region and peer, followed by its other non-zero header fields except MaxExecution.
func formatHeader(h *ports.Header) string {
	rest := *h
	rest.Region, rest.Peer, rest.MaxExecution = ports.RegionVersion{}, ports.Peer{}, 0
	s := fmt.Sprintf("region %s peer %d", Version(h.Region), h.Peer.ID)
	if special := strings.TrimPrefix(Value(rest), "Header"); special != "{}" {
		s += " " + special
	}
	return s
}

// formatEffect formats one effect. label is the name of its token.
func formatEffect(e *sm.Effect, label string) string {
	switch e.Kind {
	case sm.EffectSend:
		return fmt.Sprintf("send %s to store %d, %s: %s by %s", label, e.To.Store, formatHeader(e.Header),
			Value(e.Request), formatInstant(e.At))
	case sm.EffectOpen:
		return fmt.Sprintf("open %s to store %d, %s: %s by %s", label, e.To.Store, formatHeader(e.Header),
			Value(e.Request), formatInstant(e.At))
	case sm.EffectMore:
		return fmt.Sprintf("receive %s from stream %d by %s", label, e.Stream, formatInstant(e.At))
	case sm.EffectCancel:
		return fmt.Sprintf("cancel stream %d", e.Stream)
	case sm.EffectOpenFeed:
		return fmt.Sprintf("open %s the feed of store %d", label, e.To.Store)
	case sm.EffectRegister:
		return fmt.Sprintf("register on stream %d: %s", e.Stream, Value(e.Registration))
	case sm.EffectDeregister:
		return fmt.Sprintf("deregister on stream %d: %s", e.Stream, Value(e.Registration.FeedID))
	case sm.EffectTimestamp:
		return fmt.Sprintf("ask %s the oracle by %s", label, formatInstant(e.At))
	case sm.EffectArm:
		if e.Pause == "" {
			return fmt.Sprintf("arm %s at %s", label, formatInstant(e.At))
		}
		return fmt.Sprintf("pause %s until %s (%s)", label, formatInstant(e.At), e.Pause)
	case sm.EffectQuery:
		return fmt.Sprintf("query %s PD for %s by %s", label, formatQuery(e.Query), formatInstant(e.At))
	case sm.EffectSafePoint:
		return fmt.Sprintf("ask %s PD for the safe point by %s", label, formatInstant(e.At))
	case sm.EffectAdminister:
		return fmt.Sprintf("ask %s PD for %s by %s", label, Value(e.Admin), formatInstant(e.At))
	case sm.EffectProbe:
		return fmt.Sprintf("probe %s store %d at %s by %s", label, e.To.Store, e.To.Address, formatInstant(e.At))
	case sm.EffectAsk:
		return fmt.Sprintf("ask %s the table for %s by %s", label, formatAsk(e.Ask), formatInstant(e.At))
	case sm.EffectLearn:
		return "learn " + Fact(e.Fact)
	case sm.EffectTell:
		s := fmt.Sprintf("tell %d/%d: %s", e.Waiter.Op, e.Waiter.Tok.Gen, causeNames[e.Cause.Kind])
		if e.Cause.Text != "" {
			s += " (" + e.Cause.Text + ")"
		}
		return s
	case sm.EffectForget:
		return fmt.Sprintf("forget store %d at %s", e.To.Store, e.To.Address)
	case sm.EffectAnswer:
		return "answer"
	}
	return "unknown effect"
}
