# The jobs of outage.py, and their producer: outage_jobs.rb COUNT
require "sidekiq"

# By default, the first look for retries comes after 10 to 15 seconds.
settings = Sidekiq::VERSION.to_i < 7 ? Sidekiq.options : Sidekiq.default_configuration
settings[:poll_interval_average] = 1

if ENV["NETWORK_TIMEOUT"]
  Sidekiq.configure_server { |config| config.redis = {network_timeout: Integer(ENV["NETWORK_TIMEOUT"])} }
end

def record(file_name, number)
  File.write(file_name, "#{number}\n", mode: "a")
end

class First
  include Sidekiq::Worker

  def perform(number)
    record("began", number)
    sleep 0.3
    Second.perform_async(number)
  end
end

class Second
  include Sidekiq::Worker

  def perform(number)
    record("ran", number)
  end
end

if $PROGRAM_NAME == __FILE__
  Sidekiq::Client.push_bulk("class" => First, "args" => Array.new(Integer(ARGV[0])) { |number| [number] })
end
