package lease

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"io"
	"reflect"
	"sync"
)

// This file has what is special to pgx 5. It uses reflection, so that users of lib/pq do not depend on pgx.
// If reflection finds nothing, the connection is used like that of any other driver.

// A connection prepares statements only after so many, because a single job would gain nothing.
const prepareAfter = 20

type pgx struct {
	once       sync.Once
	unprepared any // pgx.QueryExecModeExec: parameters in one round trip, and nothing stays on the server
}

func (s *session) findPgx() {
	found := &s.source.pgx
	_ = s.conn.Raw(func(conn any) error {
		if _, canQuery := conn.(driver.QueryerContext); canQuery && isFrom(conn, pgx5Path) {
			found.once.Do(func() { found.unprepared = execMode(conn) })
			s.isPgx = found.unprepared != nil
		}
		return nil
	})
}

func execMode(conn any) any {
	mode := field(get(conn, "Conn", "Config"), "DefaultQueryExecMode") // of a copy
	for number := int64(0); mode.CanInt() && mode.CanSet() && number < 10; number++ {
		if mode.SetInt(number); fmt.Sprint(mode.Interface()) == "exec" {
			return mode.Interface()
		}
	}
	return nil
}

// askPgx needs no second goroutine, because pgx returns when ctx ends.
//
// The connection's own mode, which prepares by default, counts where it is safe: without a pooler, or in a pool whose
// mode the application has chosen. The text of each wait is different, so no wait is prepared.
func (s *session) askPgx(ctx context.Context, statement statement) (string, error) {
	values := make([]driver.NamedValue, 0, len(statement.values)+1)
	if mayPrepare := s.isBorrowed || s.isDirect && s.statements >= prepareAfter; !mayPrepare || statement.isWait {
		values = append(values, driver.NamedValue{Value: s.source.pgx.unprepared})
	}
	for _, value := range statement.values {
		values = append(values, driver.NamedValue{Value: value})
	}
	var answer sql.NullString
	err := s.conn.Raw(func(conn any) error {
		rows, err := conn.(driver.QueryerContext).QueryContext(ctx, statement.text, values)
		if err != nil {
			return err
		}
		defer rows.Close()
		row := make([]driver.Value, 1)
		for err == nil { // until the end, because the commit comes after the row, and can fail
			err = rows.Next(row)
		}
		if err != io.EOF {
			return err
		}
		return answer.Scan(row[0])
	})
	if err != nil && ctx.Err() != nil {
		err = errSilent
	}
	return answer.String, err
}

// greetedPID returns the process ID that the login has reported. A pooler invents it.
func (s *session) greetedPID() uint64 {
	var pid uint32
	_ = s.conn.Raw(func(conn any) error {
		pid, _ = get(conn, "Conn", "PgConn", "PID").(uint32)
		return nil
	})
	return uint64(pid)
}

// closePgx ends the connection itself. Otherwise a pgxpool would use it again.
func closePgx(conn any) {
	if native, isFound := get(conn, "Conn").(interface{ Close(context.Context) error }); isFound {
		ctx, cancel := context.WithTimeout(context.Background(), farewell)
		defer cancel()
		_ = native.Close(ctx)
	}
}

func isOfPgxpool(connector driver.Connector) bool {
	pool := field(connector, "pool")
	return isFrom(connector, pgx5Path) && pool.IsValid() && !pool.IsZero()
}

// get calls a chain of methods without arguments. It returns nil if one is missing.
func get(value any, methods ...string) any {
	found := reflect.ValueOf(value)
	for _, name := range methods {
		method := found.MethodByName(name)
		if !method.IsValid() {
			return nil
		}
		found = method.Call(nil)[0]
	}
	return found.Interface()
}

// field returns that field of a struct or of a pointer to one, or the zero Value.
func field(value any, name string) reflect.Value {
	if found := reflect.Indirect(reflect.ValueOf(value)); found.Kind() == reflect.Struct {
		return found.FieldByName(name)
	}
	return reflect.Value{}
}
