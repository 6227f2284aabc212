package lease

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"
)

// The library reaches the drivers and GORM by reflection, so that the module depends on none. If reflection finds
// nothing, a connection is used like that of any other driver.
//
// It reads these private fields, because no method tells the same, and writes none:
//   - The flag of a pgx.Tx shows an open fence. Without it, the release waits 0.2 seconds for that fence.
//   - The pgxpool behind a connector or DB tells its size, use and hooks. Without it, the pool counts as having no size or hook.
//   - The process ID of lib/pq shows that there is no pooler. Without it, the waits get no more than their limit.
//   - The settings of a connector of lib/pq have connect_timeout. Without them, a login has the usual time.

// Parts of the import paths of the drivers
const (
	pgxPath  = "/jackc/pgx/"
	pgx4Path = "/pgx/v4/"
	pgx5Path = "/pgx/v5/"
	pqPath   = "/lib/pq"
)

// A connection prepares statements only after so many, because a single job would gain nothing.
const prepareAfter = 20

type pgx struct {
	conn       pgConn
	unprepared any // pgx.QueryExecModeExec: parameters in one round trip, and nothing stays on the server; nil in version 4
}

// A pgConn is a *pgconn.PgConn.
type pgConn interface {
	PID() uint32
	ParameterStatus(string) string
	CancelRequest(context.Context) error
	Close(context.Context) error
	CleanupDone() chan struct{}
}

func findPgx(conn *sql.Conn) (found *pgx) {
	_ = conn.Raw(func(conn any) error {
		if _, canQuery := conn.(driver.QueryerContext); canQuery && (isFrom(conn, pgx5Path) || isFrom(conn, pgx4Path)) {
			if native, isFound := callMethods(conn, "Conn", "PgConn").(pgConn); isFound {
				found = &pgx{native, execMode(conn)}
			}
		}
		return nil
	})
	return found
}

func execMode(conn any) any {
	mode := field(callMethods(conn, "Conn", "Config"), "DefaultQueryExecMode") // of a copy
	for number := int64(0); mode.CanInt() && mode.CanSet() && number < 10; number++ {
		mode.SetInt(number)
		if fmt.Sprint(mode.Interface()) == "exec" {
			return mode.Interface()
		}
	}
	return nil
}

// askPgx needs no second goroutine, because pgx returns when ctx ends.
//
// The connection's own mode, which prepares by default, counts where it is safe: without a pooler, or in a pool whose
// mode the application has chosen. The text of each wait is different, so no wait is prepared.
func (s *session) executePgx(ctx context.Context, statement statement) (string, error) {
	values := make([]driver.NamedValue, 0, len(statement.values)+1)
	if mayPrepare := s.isBorrowed || s.isDirect && s.statements >= prepareAfter; !mayPrepare || statement.isWait {
		values = append(values, driver.NamedValue{Value: s.pgx.unprepared})
	}
	for _, value := range statement.values {
		values = append(values, driver.NamedValue{Value: value})
	}
	var response sql.NullString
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
		return response.Scan(row[0])
	})
	if err != nil && ctx.Err() != nil {
		err = errTimedOut
	}
	return response.String, err
}

// login returns the user of the connection if the driver knows it, or "".
func (s *session) user() string {
	if s.pgx == nil {
		return ""
	}
	return s.pgx.conn.ParameterStatus("session_authorization")
}

// announcedPID returns the process ID that the driver has got at the login, or 0.
func (s *session) announcedPID() (pid uint64) {
	if s.pgx != nil {
		return uint64(s.pgx.conn.PID())
	}
	_ = s.conn.Raw(func(conn any) error {
		for _, name := range []string{"pid", "processID"} { // in newer and older versions of lib/pq
			if found := field(conn, name); found.CanInt() {
				pid = uint64(found.Int())
			}
		}
		return nil
	})
	return pid
}

// timeoutOfConnector returns the connect_timeout of pgx or lib/pq, or that of the environment, or 0.
func timeoutOfConnector(connector driver.Connector) time.Duration {
	for _, name := range []string{"ConnConfig", "cfg"} {
		if found := member(field(connector, name), "ConnectTimeout"); found.CanInt() {
			return time.Duration(found.Int())
		}
	}
	return timeoutOfDSN("")
}

// isOfPgxpool recognizes stdlib.GetPoolConnector, the only connector of pgx without a configuration.
func isOfPgxpool(connector driver.Connector) bool {
	config := field(connector, "ConnConfig")
	return isFrom(connector, pgx5Path) && config.IsValid() && config.IsZero()
}

type sqlTx interface {
	ExecContext(ctx context.Context, query string, arguments ...any) (sql.Result, error)
	Commit() error
}

// txOfGorm returns the transaction behind a *gorm.DB, which is tx.Statement.ConnPool.
func txOfGorm(tx any) (sqlTx, error) {
	if err, hasFailed := valueOf(tx, "Error").(error); hasFailed {
		return nil, err
	}
	if found, isTx := valueOf(valueOf(tx, "Statement"), "ConnPool").(sqlTx); isTx {
		return found, nil
	}
	return nil, errors.New("a fence needs a transaction: pass the tx of GORM's Transaction or Begin")
}

// isFrom returns whether the type of a value is from that package.
func isFrom(value any, path string) bool {
	found := reflect.Indirect(reflect.ValueOf(value))
	return found.IsValid() && isOfPackage(found.Type(), path)
}

func isOfPackage(kind reflect.Type, path string) bool { return strings.Contains(kind.PkgPath(), path) }

// get calls a chain of methods without arguments. It returns nil if one is missing, or has another form.
func callMethods(value any, methods ...string) any {
	found := reflect.ValueOf(value)
	for _, name := range methods {
		method := found.MethodByName(name)
		if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
			return nil
		}
		found = method.Call(nil)[0]
	}
	return found.Interface()
}

// field returns that field of a struct or of a pointer to one, or the zero Value.
func field(value any, name string) reflect.Value { return member(reflect.ValueOf(value), name) }

// member is field for a Value, which may be a private field itself.
func member(value reflect.Value, name string) reflect.Value {
	value = behindPointers(value)
	if value.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	declared, exists := value.Type().FieldByName(name)
	if !exists {
		return reflect.Value{}
	}
	found, _ := value.FieldByIndexErr(declared.Index) // fails at an embedded nil
	return found
}

// privateOfPgx is member for the types of pgx alone. In an application's wrapper, the same name can have another meaning.
func privateOfPgx(value reflect.Value, name string) reflect.Value {
	value = behindPointers(value)
	if !value.IsValid() || !isOfPackage(value.Type(), pgxPath) {
		return reflect.Value{}
	}
	return member(value, name)
}

// behindPointers follows pointers and interfaces. It returns the zero Value at a nil.
func behindPointers(value reflect.Value) reflect.Value {
	for value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface {
		value = value.Elem()
	}
	return value
}

// valueOf returns the value of an exported field, or nil.
func valueOf(value any, name string) any {
	if found := field(value, name); found.IsValid() {
		return found.Interface()
	}
	return nil
}
