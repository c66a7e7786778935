package backup

import (
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
)

const (
	// unknownSize is the size of the objects of a store that lists no sizes.
	unknownSize = -1
	// sizeProbes is the number of objects that must prove empty before a listing with only the size 0 is believed.
	sizeProbes = 3
)

// listObjects is [Store.List], with unknownSize for all objects if the store lists no sizes.
func listObjects(ctx context.Context, store Store, prefix string) ([]Object, error) {
	list, err := store.List(ctx, prefix)
	if err != nil || hasSizes(ctx, store, list) {
		return list, err
	}
	list = slices.Clone(list)
	for i := range list {
		list[i].Size = unknownSize
	}
	return list, nil
}

// hasSizes reports whether a listing has true sizes. If all are 0, the store either omits them or has lost the content.
func hasSizes(ctx context.Context, store Store, list []Object) bool {
	if slices.ContainsFunc(list, func(o Object) bool { return o.Size > 0 }) {
		return true
	}
	probes := 0
	for _, o := range list {
		e, ok := parseName(strings.TrimSuffix(path.Base(o.Name), encryptedSuffix))
		if !ok || e.kind == markerKind || probes == sizeProbes {
			continue
		}
		if !isEmptyObject(ctx, store, o.Name) {
			return false
		}
		probes++
	}
	return true
}

// isEmptyObject reports whether an object can be read, and has no content.
func isEmptyObject(ctx context.Context, store Store, name string) bool {
	body, err := store.Open(ctx, name)
	if err != nil {
		return false
	}
	defer body.Close()
	_, err = io.ReadFull(body, make([]byte, 1))
	return errors.Is(err, io.EOF)
}
