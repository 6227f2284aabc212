# frozen_string_literal: true

require 'active_record'
require 'securerandom'

class Payment < ActiveRecord::Base; end

# Returns the first value of the result. Unlike select_value, exec_query never uses the query cache.
def ask(*statement)
  ActiveRecord::Base.connection.exec_query(ActiveRecord::Base.sanitize_sql(statement)).rows.dig(0, 0)
end

# Runs the block in a fenced transaction. Returns false if the lease stayed busy. Call it outside a transaction.
def with_lease(name)
  owner = SecureRandom.uuid # a new owner for each attempt
  token = ask("CALL lease_acquire(?, ?, '30 s', '10 s')", name, owner) or return false
  ActiveRecord::Base.transaction do
    ask('SELECT lease_fence(?, ?)::text', name, token)
    yield
  end
  true
ensure
  ask('SELECT lease_release(?, ?)', name, owner) if token
end

def pay(order)
  with_lease("order-#{order}") { Payment.create!(order_id: order) unless Payment.exists?(order_id: order) }
end
