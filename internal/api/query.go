package api

import (
	"fmt"
	"net/url"
	"reflect"
	"strconv"
)

// parameters returns the parts of a request that a GET route carries in its query.
func (o *Operation) parameters(request reflect.Value) map[string]reflect.Value {
	out, all := map[string]reflect.Value{}, fields(request)
	for _, key := range o.Query {
		if out[key] = request; request.Kind() == reflect.Struct {
			out[key] = all[key]
		}
	}
	return out
}

// url is the path and query of a GET request.
func (o *Operation) url(request any) string {
	q := url.Values{}
	for key, f := range o.parameters(reflect.ValueOf(request)) {
		if isSet(f) {
			q.Set(key, fmt.Sprint(f))
		}
	}
	return (&url.URL{Path: o.Path(), RawQuery: q.Encode()}).String()
}

// readQuery fills a request from the query of a GET request. It ignores parameters that the entry does not list.
func (o *Operation) readQuery(q url.Values, into any) error {
	request := reflect.ValueOf(into).Elem()
	for key, f := range o.parameters(request) {
		switch text := q.Get(key); {
		case text == "":
		case f.Kind() == reflect.String:
			f.SetString(text)
		case f.Kind() == reflect.Bool:
			f.SetBool(text == "true")
		default:
			n, err := strconv.ParseUint(text, 10, 63)
			if err != nil {
				return Errorf(CodeUsage, "invalid %s %.40q: expected a non-negative integer", key, text)
			}
			f.Set(reflect.ValueOf(n).Convert(f.Type()))
		}
	}
	if len(o.Actions) > 0 {
		fields(request)["action"].SetString(o.Actions[0].Name)
	}
	return nil
}
