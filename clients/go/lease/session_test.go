package lease

import "testing"

func TestWithDefaults(t *testing.T) {
	for dsn, expected := range map[string]string{
		"":                                "a=1 b=2 ",
		"password=x://y a=3":              "a=1 b=2 password=x://y a=3",
		"postgres://host/jobs":            "postgres://host/jobs?b=2&a=1",
		"postgres://host/jobs?":           "postgres://host/jobs?b=2&a=1",
		"postgresql://host/jobs?ab=4&a=3": "postgresql://host/jobs?b=2&ab=4&a=3",
		"postgres://x:1,[::1],y/?a=1+2":   "postgres://x:1,[::1],y/?b=2&a=1+2",
		"postgres://%2Ftmp/jobs?%61=3":    "postgres://%2Ftmp/jobs?b=2&%61=3",
		"registeredConnConfig0":           "registeredConnConfig0",
	} {
		if got := withDefaults(dsn, "a=1", "b=2"); got != expected {
			t.Errorf("%q becomes %q", dsn, got)
		}
	}
}

func TestLiteral(t *testing.T) {
	for text, expected := range map[string]string{"it's": "'it''s'", `a\'b`: `E'a\\''b'`} {
		if got := literal(text); got != expected {
			t.Errorf("%q becomes %s", text, got)
		}
	}
}

func TestSchemaAndValuesAreNotTakenForPlaceholders(t *testing.T) {
	got := query("SELECT @.f($1, $2) OPERATOR(pg_catalog.@>) $1", "$2 @.", nil).in(`"$1"`, true)
	if got.text != `SELECT "$1".f('$2 @.', NULL) OPERATOR(pg_catalog.@>) '$2 @.'` || got.values != nil {
		t.Error(got)
	}
}
