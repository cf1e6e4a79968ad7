%% Prints a line for each queue of each vhost: the vhost in base64, the queue's state, and its messages, including unacknowledged ones.
%% RabbitMQ updates a quorum queue's counts every five seconds, so `stat` is asked too. Exclusive queues end with their clients anyway.
[begin
    {ok, Ready, _} = rabbit_amqqueue:stat(Queue),
    [{_, State}, {_, All}] = rabbit_amqqueue:info(Queue, [state, messages]),
    Count = lists:max([0 | [Number || Number <- [Ready, All], is_integer(Number)]]),
    io:format("queue ~s ~w ~b~n", [base64:encode(VHost), State, Count])
 end || VHost <- rabbit_vhost:list_names(), Queue <- rabbit_amqqueue:list(VHost), amqqueue:get_exclusive_owner(Queue) =:= none],
done.
