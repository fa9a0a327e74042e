import { PageHeader } from '../../kit/Layout';

export function Worker(_: { id: string }) {
  return <PageHeader title="Worker" />;
}
