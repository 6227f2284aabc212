<?php

declare(strict_types=1);

function ask(PDO $db, string $sql, int|string ...$values): mixed
{
    $statement = $db->prepare($sql);
    $statement->execute($values);
    return $statement->fetchColumn();
}

// Returns false if the lease stayed busy. The TTL exceeds the request timeout of 30 s.
function pay(PDO $db, int $order): bool
{
    $name = "order-$order";
    $owner = bin2hex(random_bytes(16)); // a new owner for each attempt
    $token = ask($db, "CALL lease_acquire(?, ?, '60 s', '10 s')", $name, $owner);
    if ($token === null) {
        return false;
    }
    try {
        $db->beginTransaction();
        ask($db, 'SELECT lease_fence(?, ?)', $name, $token);
        if (!ask($db, 'SELECT true FROM payments WHERE order_id = ?', $order)) {
            ask($db, 'INSERT INTO payments VALUES (?) RETURNING order_id', $order);
        }
        return $db->commit();
    } finally {
        if ($db->inTransaction()) {
            $db->rollBack();
        }
        ask($db, 'SELECT lease_release(?, ?)', $name, $owner);
    }
}
