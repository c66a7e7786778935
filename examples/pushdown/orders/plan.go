package orders

import (
	"github.com/pingcap/tipb/go-tipb"

	"github.com/tikvx/tikvx/app/query"
)

// MySQL's numbers for the types BIGINT and DECIMAL, for the flag NOT NULL, and for the binary collation.
const (
	typeBigint      = 8
	typeDecimal     = 246
	notNull         = 1
	binaryCollation = 63
)

// The positions of the columns in the output of the table scan.
const (
	customerOffset = 1
	amountOffset   = 2
)

// Filter returns the plan of this statement, whose results [AppendOrders] decodes:
//
//	SELECT id, customer, amount FROM orders WHERE amount >= minAmount
//
// A descending plan scans each region backwards, and needs [query.Descending].
func (t Table) Filter(minAmount int64, descending bool) (query.Plan, error) {
	return plan(t.scan(descending), selection(minAmount))
}

// Sum returns the plan of this statement, whose results [Totals.AddResult] decodes:
//
//	SELECT COUNT(amount), SUM(amount), customer FROM orders WHERE amount >= minAmount GROUP BY customer
func (t Table) Sum(minAmount int64) (query.Plan, error) {
	amount, partial := []*tipb.Expr{column(amountOffset)}, tipb.AggFunctionMode_Partial1Mode.Enum()
	return plan(t.scan(false), selection(minAmount), &tipb.Executor{
		Tp: tipb.ExecType_TypeAggregation,
		Aggregation: &tipb.Aggregation{
			AggFunc: []*tipb.Expr{
				{Tp: tipb.ExprType_Count, Children: amount, FieldType: fieldType(typeBigint), AggFuncMode: partial},
				{Tp: tipb.ExprType_Sum, Children: amount, FieldType: fieldType(typeDecimal), AggFuncMode: partial},
			},
			GroupBy: []*tipb.Expr{column(customerOffset)},
		},
	})
}

// plan encodes a chain of executors. Each reads the rows of the one before it, and the last returns three columns.
func plan(executors ...*tipb.Executor) (query.Plan, error) {
	dag := tipb.DAGRequest{Executors: executors, OutputOffsets: []uint32{0, 1, 2}, EncodeType: tipb.EncodeType_TypeChunk}
	data, err := dag.Marshal()
	return query.Plan{Kind: query.PlanDAG, Data: data}, err
}

func (t Table) scan(descending bool) *tipb.Executor {
	scan := &tipb.TableScan{TableId: int64(t), Desc: descending}
	for _, id := range []int64{idColumn, customerColumn, amountColumn} {
		scan.Columns = append(scan.Columns, &tipb.ColumnInfo{
			ColumnId: id, Tp: typeBigint, Flag: notNull, Collation: binaryCollation, PkHandle: id == idColumn,
		})
	}
	return &tipb.Executor{Tp: tipb.ExecType_TypeTableScan, TblScan: scan}
}

func selection(minAmount int64) *tipb.Executor {
	constant := &tipb.Expr{Tp: tipb.ExprType_Int64, Val: appendInt(nil, minAmount), FieldType: fieldType(typeBigint)}
	condition := &tipb.Expr{
		Tp: tipb.ExprType_ScalarFunc, Sig: tipb.ScalarFuncSig_GEInt, FieldType: fieldType(typeBigint),
		Children: []*tipb.Expr{column(amountOffset), constant},
	}
	return &tipb.Executor{Tp: tipb.ExecType_TypeSelection, Selection: &tipb.Selection{Conditions: []*tipb.Expr{condition}}}
}

func column(offset int64) *tipb.Expr {
	return &tipb.Expr{Tp: tipb.ExprType_ColumnRef, Val: appendInt(nil, offset), FieldType: fieldType(typeBigint)}
}

func fieldType(tp int32) *tipb.FieldType { return &tipb.FieldType{Tp: tp, Collate: binaryCollation} }
