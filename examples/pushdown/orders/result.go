package orders

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/pingcap/tipb/go-tipb"
)

// AppendOrders appends the rows of one result of [Table.Filter].
func AppendOrders(list []Order, result []byte) ([]Order, error) {
	err := forEachRow(result, [3]int{bigintSize, bigintSize, bigintSize}, func(cells [3][]byte) {
		list = append(list, Order{ID: bigint(cells[0]), Customer: bigint(cells[1]), Amount: bigint(cells[2])})
	})
	return list, err
}

// Total is the number of a customer's orders, and the sum of their amounts.
type Total struct{ Orders, Amount int64 }

// Totals maps customers to their totals.
type Totals map[int64]Total

// Add adds to a customer's total.
func (t Totals) Add(customer int64, more Total) {
	t[customer] = Total{Orders: t[customer].Orders + more.Orders, Amount: t[customer].Amount + more.Amount}
}

// AddResult adds one result of [Table.Sum]. A store aggregates only the rows of one page or region, so several results
// can have the same customer.
func (t Totals) AddResult(result []byte) error {
	return forEachRow(result, [3]int{bigintSize, decimalSize, bigintSize}, func(cells [3][]byte) {
		t.Add(bigint(cells[2]), Total{Orders: bigint(cells[0]), Amount: wholeDecimal(cells[1])})
	})
}

// The sizes of values in a chunk, in bytes.
const (
	bigintSize  = 8
	decimalSize = 40
)

// forEachRow decodes a tipb.SelectResponse with three columns, whose values have the given sizes and are not NULL.
func forEachRow(result []byte, sizes [3]int, use func(cells [3][]byte)) error {
	var response tipb.SelectResponse
	if err := response.Unmarshal(result); err != nil {
		return err
	}
	if response.Error != nil {
		return fmt.Errorf("the evaluation of the plan failed: %s", response.Error.Msg)
	}
	for _, chunk := range response.Chunks {
		// A chunk has one column after the other: the number of rows, the number of NULLs, and the values.
		const headerSize = 8
		data := []byte(chunk.RowsData)
		rowSize := sizes[0] + sizes[1] + sizes[2]
		rows := (len(data) - 3*headerSize) / rowSize
		if len(data) != 3*headerSize+rows*rowSize || binary.LittleEndian.Uint64(data) != uint64(rows) {
			return errors.New("a chunk does not have the columns of the plan")
		}
		for row := range rows {
			var cells [3][]byte
			start := 0
			for i, size := range sizes {
				cells[i] = data[start+headerSize+row*size:][:size]
				start += headerSize + rows*size
			}
			use(cells)
		}
	}
	return nil
}

func bigint(cell []byte) int64 { return int64(binary.LittleEndian.Uint64(cell)) }

// wholeDecimal returns the integer part of a DECIMAL. The first byte counts its digits, the fourth is its sign, and
// each of the following words has nine digits.
func wholeDecimal(cell []byte) (n int64) {
	words := cell[4:]
	for digits := int(cell[0]); digits > 0 && len(words) > 0; digits, words = digits-9, words[4:] {
		n = n*1e9 + int64(binary.LittleEndian.Uint32(words))
	}
	if cell[3] != 0 {
		return -n
	}
	return n
}
