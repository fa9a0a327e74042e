import { PageHeader } from '../../kit/Layout';

export function State() {
  return <PageHeader title="State" />;
}
