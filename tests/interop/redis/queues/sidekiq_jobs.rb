# The jobs of sidekiq_jobs.py, full_store.py and undo_jobs.py. Sidekiq finds the store in REDIS_URL.
require "sidekiq"

# By default, the first look for scheduled jobs comes after 10 to 15 seconds.
settings = Sidekiq::VERSION.to_i < 7 ? Sidekiq.options : Sidekiq.default_configuration
settings[:poll_interval_average] = 1

class Add
  include Sidekiq::Worker

  def perform(a, b)
    Sidekiq.redis { |redis| redis.rpush("sums", a + b) }
  end
end

class Now
  include Sidekiq::Worker

  def perform
    Sidekiq.redis { |redis| redis.set("now", Time.now.to_f) }
  end
end

class Flaky
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform
    raise "on purpose" if Sidekiq.redis { |redis| redis.incr("attempts") } == 1
  end
end

class Broken
  include Sidekiq::Worker
  sidekiq_options retry: 0

  def perform
    raise "on purpose"
  end
end

# Reports to a file, because a full store would refuse the write.
class Numbered
  include Sidekiq::Worker

  def perform(number, _padding = nil)
    File.write(ENV.fetch("JOURNAL"), "#{number}\n", mode: "a")
  end
end
