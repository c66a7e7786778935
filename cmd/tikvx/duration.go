package main

import (
	"errors"
	"math"
	"regexp"
	"time"
)

// daysPattern splits a duration such as 1d12h into its sign, its days and the rest.
var daysPattern = regexp.MustCompile(`^([-+]?)([\d.]+)d([^-+]*)$`)

// parseDuration is [time.ParseDuration] with the additional unit d, which is 24 hours and must come first.
func parseDuration(text string) (time.Duration, error) {
	invalid := errors.New("not a duration such as 90s, 5m, 1h30m or 7d")
	m := daysPattern.FindStringSubmatch(text)
	if m == nil {
		d, err := time.ParseDuration(text)
		if err != nil {
			return 0, invalid
		}
		return d, nil
	}
	const hoursPerDay = 24
	days, err := time.ParseDuration(m[2] + "h")
	var rest time.Duration
	if err == nil && m[3] != "" {
		rest, err = time.ParseDuration(m[3])
	}
	if err != nil || days > (math.MaxInt64-rest)/hoursPerDay {
		return 0, invalid
	}
	if m[1] == "-" {
		return -(days*hoursPerDay + rest), nil
	}
	return days*hoursPerDay + rest, nil
}

// durationFlag is a flag whose value [parseDuration] parses.
type durationFlag time.Duration

// newDurationFlag sets *d to its default, and returns a flag that stores its value there.
func newDurationFlag(d *time.Duration, byDefault time.Duration) *durationFlag {
	*d = byDefault
	return (*durationFlag)(d)
}

// Set implements pflag.Value.
func (f *durationFlag) Set(text string) error {
	d, err := parseDuration(text)
	if err == nil {
		*f = durationFlag(d)
	}
	return err
}

// String implements pflag.Value. Zero is "0", for which the help shows no default.
func (f *durationFlag) String() string {
	if *f == 0 {
		return "0"
	}
	return time.Duration(*f).String()
}

// Type implements pflag.Value.
func (*durationFlag) Type() string { return "duration" }
