package s3store

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const scheme = "s3://"

// bucketPattern also accepts the capitals and underscores of old buckets and of other services.
var bucketPattern = regexp.MustCompile(`^[A-Za-z0-9][\w.-]*$`)

// Location is a parsed URL s3://BUCKET/PREFIX[?force-path-style=BOOL]. As in the AWS command line, the prefix has no
// escapes.
type Location struct {
	// prefix is empty, or ends with a slash.
	bucket, prefix string
	// pathStyle is nil unless the URL sets it.
	pathStyle *bool
}

// IsURL reports whether text is meant as a [Location].
func IsURL(text string) bool { return strings.HasPrefix(strings.ToLower(text), scheme) }

// Parse parses a URL. Its errors do not quote the text, which may have a secret by mistake.
func Parse(text string) (l Location, _ error) {
	if !IsURL(text) {
		return l, errors.New("the URL must have the form s3://BUCKET/PREFIX; for a service other than AWS, " +
			"set AWS_ENDPOINT_URL_S3")
	}
	path, query, hasQuery := strings.Cut(text[len(scheme):], "?")
	l.bucket, l.prefix, _ = strings.Cut(path, "/")
	if !bucketPattern.MatchString(l.bucket) {
		return Location{}, errors.New("the URL has no valid bucket name, as in s3://BUCKET/PREFIX; " +
			"credentials and the endpoint go into " +
			"AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL_S3")
	}
	if l.prefix != "" {
		parts := strings.Split(strings.TrimSuffix(l.prefix, "/"), "/")
		if slices.ContainsFunc(parts, func(part string) bool { return part == "" || part == "." || part == ".." }) {
			return Location{}, errors.New(`the URL's prefix has an empty part, "." or ".."`)
		}
		l.prefix = strings.Join(parts, "/") + "/"
	}
	if hasQuery {
		value, isKnown := strings.CutPrefix(query, "force-path-style=")
		pathStyle, err := strconv.ParseBool(value)
		if !isKnown || err != nil {
			return Location{}, errors.New("the URL's only parameter is force-path-style, which is true or false")
		}
		l.pathStyle = &pathStyle
	}
	return l, nil
}

// URL returns the URL of a folder in the location, or that of the location itself for "".
func (l Location) URL(folder string) string {
	text := strings.TrimSuffix(scheme+l.bucket+"/"+l.prefix+folder, "/")
	if l.pathStyle != nil {
		text += "?force-path-style=" + strconv.FormatBool(*l.pathStyle)
	}
	return text
}

// key returns the key of an object in the bucket.
func (l Location) key(name string) *string {
	key := l.prefix + name
	return &key
}
