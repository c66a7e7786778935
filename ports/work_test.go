package ports_test

import (
	"reflect"
	"testing"

	"github.com/tikvx/tikvx/ports"
)

func TestWorkArithmeticCoversAllFields(t *testing.T) {
	var one, sum ports.Work
	fields := reflect.ValueOf(&one).Elem()
	for i := range fields.NumField() {
		fields.Field(i).SetInt(int64(i + 1))
	}
	sum.Add(one)
	sum.Add(one)
	for i := range fields.NumField() {
		if got := reflect.ValueOf(sum).Field(i).Int(); got != 2*int64(i+1) {
			t.Errorf("%s is %d after adding %d twice", fields.Type().Field(i).Name, got, i+1)
		}
	}
	if rest := sum.Less(one); rest != one {
		t.Errorf("twice the work less the work is %+v, want %+v", rest, one)
	}
}
